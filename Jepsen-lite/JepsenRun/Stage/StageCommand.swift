internal import JepsenCluster
package import JepsenSupport
package import KVCommandLine
internal import KVText

/// `jepsen-lite stage`: runs a local cluster into which the user injects faults interactively.
package enum StageCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite stage",
    "start a local cluster with a proxy on each link, and inject faults interactively",
    examples: [
      ("jepsen-lite stage --nodes 5", "start five nodes in ./stage"),
      ("jepsen-lite stage --redis --first-port 7400", "test an application that uses Redis"),
    ],
    flags: [
      Flag("nodes", value: "N", default: "3", "number of nodes"),
      RunCommand.replicationFlag,
      Flag(
        "out", value: "DIR", default: "stage",
        "directory for data and logs; files from an earlier run of this command are overwritten"),
      Flag("bin", value: "DIR", "directory of kvnode and kvctl (default: that of jepsen-lite)"),
      RunCommand.tlsFlag,
      RunCommand.firstPortFlag,
      Flag("http", "open the HTTP API and the dashboard on every node"),
      Flag("redis", "open the Redis port on every node"),
      Flag("etcd", "open the etcd port on every node"),
    ],
    notes: [
      "Reads commands from the prompt and from the named pipe DIR/orders. The script DIR/n1 runs "
        + "kvctl on n1's side of any network partition; DIR/n2 and so on do the same for the "
        + "other nodes.",
      "A client of a node's HTTP, Redis or etcd port is on that node's side. The file "
        + "DIR/\(addressFile) lists these ports as shell variables, such as N1_REDIS.",
    ])

  private static let addressFile: String = "addresses"

  package static var help: String {
    let commands = ConsoleCommand.overview.split(separator: "\n").map { "  \($0)\n" }
    return spec.help(environmentPrefix: nil) + "\ncommands:\n" + commands.joined()
  }

  package static func execute(_ arguments: [String]) async throws -> HarnessExit {
    let flags = try spec.settings(arguments)
    let out = flags.text("out") ?? ""
    var settings = KVSystem.Settings()
    settings.bin = flags.text("bin")
    settings.usesTLS = flags.isOn("tls")
    settings.openFrontEnds = KVFrontEndProtocol.allCases.filter { flags.isOn($0.rawValue) }
    PortSequence.start(at: try flags.integer("first-port", in: PortSequence.firstPorts))
    let nodes: Int = try flags.number("nodes", 1...9)
    settings.replication = try RunCommand.replication(in: flags, nodes: nodes)
    let system = try KVSystem(nodes: nodes, settings: settings)
    guard !CommandReader.hasReader(pipe: "\(out)/orders") else {
      throw UsageError(
        "jepsen-lite stage is already running in \(out.escaped): stop it first"
          + " (echo quit >\(out.shellWord)/orders), or choose another --out")
    }
    // Overwrite only the output of an earlier `jepsen-lite stage`, never the results of a run.
    let earlier = try RunCommand.read("\(out)/\(StoredRun.file)") ?? ""
    let folder = try RunFolder(
      out, command: "jepsen-lite stage --nodes \(system.nodes)",
      replacing: earlier.hasPrefix("jepsen-lite stage"), advice: "")
    return await serve(system, folder, bin: settings.bin ?? Scratch.executableDirectory)
  }

  private static func serve(
    _ system: KVSystem, _ folder: RunFolder, bin: String
  ) async -> HarnessExit {
    let cluster: LocalCluster
    do {
      cluster = try LocalCluster.prepare(
        folder: folder.path, system: system.nodes, hasDirectedPorts: true,
        hasFramedLinks: system.hasFramedLinks,
        hasSeparatePeerPorts: false, usesFaultLibrary: false, hasLocalClients: true)
    } catch {
      Terminal.printError(Terminal.wrapped("\(error)"))
      return .invalid
    }
    Interrupt.install()
    var code = HarnessExit.passed
    do {
      Terminal.show("starting \(system.nodes) nodes with replication factor \(system.replication)")
      try await cluster.start(system)
      var console = ClusterConsole(cluster: cluster, system: system)
      try console.writeClientScripts(in: folder, bin: bin)
      try listAddresses(of: system, in: folder)
      Terminal.show(welcome(folder, system.nodes))
      let commands = try CommandReader(pipe: folder.file("orders"))
      await console.run(commands)
      commands.close()
    } catch {
      Terminal.printError(Terminal.wrapped("\(error)"))
      code = .invalid
    }
    await cluster.shutDown()
    await system.close()
    return code
  }

  private static func listAddresses(of system: KVSystem, in folder: RunFolder) throws {
    let lines: [String] = system.openAddresses.map {
      "N\($0.node)_\($0.kind.rawValue.uppercased())=\($0.address)"
    }
    guard Scratch.write(lines.map { $0 + "\n" }.joined(), to: folder.file(addressFile)) else {
      throw ClusterFailure("can't write \(folder.file(addressFile))")
    }
    guard !lines.isEmpty else { return }
    Terminal.show(
      "Applications connect to these addresses, listed in \(folder.file(addressFile).escaped):")
    for line in lines { Terminal.show("  " + line) }
  }

  private static func welcome(_ folder: RunFolder, _ nodes: Int) -> String {
    let path = (folder.path.contains("/") ? folder.path : "./\(folder.path)").shellWord
    return """
      All \(nodes) nodes are ready. In another terminal, run kvctl through a node's script:
        \(path)/n1 put color blue
        \(path)/n\(nodes) get color
      Type commands here, or send them with: echo 'cut n\(nodes)' > \(path)/orders
      'help' lists the commands; 'quit' stops the nodes.
      """
  }
}
