internal import Glibc
internal import JepsenCluster
internal import JepsenNetwork
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVText
internal import KVWire

/// Executes the interactive commands of `jepsen-lite stage`.
struct ClusterConsole {
  let cluster: LocalCluster
  let system: KVSystem
  private var layers: [Int] = []

  init(cluster: LocalCluster, system: KVSystem) {
    self.cluster = cluster
    self.system = system
  }

  /// Writes one kvctl wrapper script per node. Each script connects through proxies that put kvctl
  /// on that node's side of any network partition.
  func writeClientScripts(in folder: RunFolder, bin: String) throws {
    let kvctl = "\(bin)/kvctl".shellWord
    // The scripts may run from any directory.
    let security = system.usesTLS ? #"KVCTL_CERTS_DIR="$(dirname "$0")/certs" "# : ""
    for node in 1...system.nodes {
      let endpoints = cluster.layout.localClientLinks[node - 1].enumerated().map {
        "\($0.offset + 1)=127.0.0.1:\($0.element)"
      }
      let text = """
        #!/bin/sh
        # kvctl as a client placed at n\(node)
        \(security)KVCTL_ENDPOINTS=\(endpoints.joined(separator: ",")) exec \(kvctl) "$@"

        """
      let path = folder.file("n\(node)")
      guard Scratch.write(text, to: path), unsafe chmod(path, 0o755) == 0 else {
        throw ClusterFailure("can't write \(path)")
      }
    }
  }

  /// Reads and executes commands until `quit` or an interrupt.
  mutating func run(_ commands: CommandReader) async {
    let isTyped = isatty(STDIN_FILENO) == 1
    if isTyped { prompt() }
    while !Interrupt.isRequested {
      guard let line = commands.next() else {
        try? await Task.sleep(for: .milliseconds(20))
        continue
      }
      do throws(FaultSchedule.Problem) {
        if let command = try ConsoleCommand(line.get(), nodes: system.nodes) {
          if command == .quit { return }
          show(await execute(command))
        }
      } catch {
        show(error.text)
      }
      if isTyped { prompt() }
    }
  }

  private func prompt() {
    _ = Scratch.write("> ", to: STDOUT_FILENO)
  }

  private func show(_ text: String) { Terminal.show(text) }

  /// Executes a command and returns a description of the result.
  private mutating func execute(_ command: ConsoleCommand) async -> String {
    switch command {
    case .cut(let partition):
      let cuts = partition.cuts(nodes: system.nodes, leader: nil)
      layers.append(
        cluster.linkRules.addLayer(Dictionary(uniqueKeysWithValues: cuts.map { (Link($0), .cut) })))
      return partition.text(nodes: system.nodes, leader: nil)
    case .slow(let node, let milliseconds):
      var rule = LinkRule()
      rule.delayNanoseconds = UInt64(milliseconds) * 1_000_000
      let links = NodeLink.all(system.nodes).filter { node == nil || $0.from == node }
      layers.append(
        cluster.linkRules.addLayer(Dictionary(uniqueKeysWithValues: links.map { (Link($0), rule) }))
      )
      return "traffic from \(node.map { "n\($0)" } ?? "all nodes") delayed by \(milliseconds) ms"
    case .heal:
      for layer in layers { cluster.linkRules.removeLayer(layer) }
      layers = []
      for node in cluster.nodes { node.resume() }
      let down = cluster.nodes.filter { !$0.isRunning }.map(\.number)
      return "all links restored"
        + (down.isEmpty ? "" : "; still down: \(nodeList(down)) (use 'start' to restart)")
    case .kill(let nodes):
      let running = nodes.filter { cluster.node($0).isRunning }
      guard !running.isEmpty else { return "\(nodeList(nodes)) already down" }
      _ = await FaultInjection.terminate(running.map { cluster.node($0) })
      return "\(nodeList(running)) killed"
    case .start(let nodes):
      for node in nodes {
        do {
          try await cluster.launch(cluster.node(node))
        } catch {
          return "can't start n\(node): \(error)"
        }
      }
      return "\(nodeList(nodes)) started"
    case .pause(let nodes):
      for node in nodes { cluster.node(node).pause() }
      return "\(nodeList(nodes)) paused"
    case .resume(let nodes):
      for node in nodes { cluster.node(node).resume() }
      return "\(nodeList(nodes)) resumed"
    case .status: return await status()
    case .wait(let milliseconds):
      try? await Task.sleep(for: .milliseconds(milliseconds))
      return "waited"
    case .help: return ConsoleCommand.overview
    case .quit: return ""
    }
  }

  /// Returns the longest delay on a node's outgoing links in milliseconds, or `nil` if there is
  /// none.
  private func delay(from node: Int) -> UInt64? {
    let links = NodeLink.all(system.nodes).filter { $0.from == node }
    let delay = links.map { cluster.linkRules.rule(Link($0)).delayNanoseconds }.max() ?? 0
    return delay == 0 ? nil : delay / 1_000_000
  }

  private func status() async -> String {
    var lines: [String] = []
    let reports = await system.reports().all
    for node in cluster.nodes {
      node.checkForExit()
      var parts: [String] = []
      if !node.isRunning {
        parts.append("down")
      } else if node.isPaused {
        parts.append("paused")
      } else if let report = reports.first(where: { $0.node.rawValue == node.number }) {
        let leads = report.groups.count { $0.role == .leader }
        parts.append("running, leads \(leads) of \(report.groups.count) groups")
      } else {
        parts.append("running, but not responding")
      }
      let cut = cluster.nodes.map(\.number).filter { other in
        other != node.number
          && cluster.linkRules.rule(Link(NodeLink(from: node.number, to: other))).isCut
      }
      if !cut.isEmpty { parts.append("traffic to \(nodeList(cut)) is dropped") }
      if let delay = delay(from: node.number) {
        parts.append("outgoing traffic is delayed by \(delay) ms")
      }
      lines.append("n\(node.number)  " + parts.joined(separator: "; "))
    }
    return lines.joined(separator: "\n")
  }
}
