/// `jepsen-lite stage`: runs a local cluster into which the user injects faults interactively.
package enum StageCommand {
  private static let help = """
    usage: jepsen-lite stage [--nodes N] [--out DIR] [--bin DIR]
    Starts a local cluster with a proxy on each link. Reads commands from the prompt
    and from the named pipe DIR/orders. The script DIR/n1 runs kvctl on n1's side of
    any network partition; DIR/n2 and so on do the same for the other nodes.
      --nodes N   number of nodes (3)
      --out DIR   directory for data and logs (./stage); files from an earlier
                  run of this command are overwritten
      --bin DIR   directory of kvnode and kvctl (jepsen-lite's directory)
    commands:

    """

  private struct Request {
    var nodes = 3
    var out = "stage"
    var bin: String?
  }

  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments.contains("--help") || arguments.contains("-h") {
      let commands = ConsoleCommand.overview.split(separator: "\n").map { "  \($0)" }
      SimulationCommand.show(help + commands.joined(separator: "\n"))
      return .passed
    }
    do throws(SystemProblem) {
      let request = try parse(arguments)
      var settings = KVSystem.Settings()
      settings.bin = request.bin
      let system = try KVSystem(nodes: request.nodes, settings: settings)
      // Overwrite only the output of an earlier `jepsen-lite stage`, never the results of a run.
      let earlier = Scratch.read("\(request.out)/\(StoredRun.file)")
      guard !CommandReader.hasReader(pipe: "\(request.out)/orders") else {
        throw SystemProblem(
          "jepsen-lite stage is already running in \(request.out): stop it first"
            + " (echo quit >\(request.out)/orders), or choose another --out")
      }
      let folder = try RunFolder(
        request.out, command: "jepsen-lite stage --nodes \(request.nodes)",
        replacing: earlier.hasPrefix("jepsen-lite stage"), advice: "")
      return await serve(system, folder, bin: request.bin ?? Scratch.executableDirectory)
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("jepsen-lite stage: \(error)"))
      return .usage
    }
  }

  private static func parse(_ arguments: [String]) throws(SystemProblem) -> Request {
    var request = Request()
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      guard ["--nodes", "--out", "--bin"].contains(flag) else {
        throw SystemProblem("unknown option \(flag)")
      }
      guard let value = remaining.popFirst() else { throw SystemProblem("\(flag) needs a value") }
      switch flag {
      case "--out": request.out = value
      case "--bin": request.bin = value
      default:
        guard let nodes = Int(value), (1...9).contains(nodes) else {
          throw SystemProblem("--nodes needs a number from 1 to 9, not \(value)")
        }
        request.nodes = nodes
      }
    }
    return request
  }

  private static func serve(
    _ system: KVSystem, _ folder: RunFolder, bin: String
  ) async -> SimulationCommand.ExitCode {
    let cluster: LocalCluster
    do {
      cluster = try LocalCluster.prepare(
        folder: folder.path, system: system.nodes, hasDirectedPorts: true, hasFramedLinks: true,
        hasSeparatePeerPorts: false, usesFaultLibrary: false, hasLocalClients: true)
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("\(error)"))
      return .invalid
    }
    Interrupt.install()
    var code = SimulationCommand.ExitCode.passed
    do {
      SimulationCommand.show("starting \(system.nodes) nodes")
      try await cluster.start(system)
      var console = ClusterConsole(cluster: cluster, system: system)
      try console.writeClientScripts(in: folder, bin: bin)
      SimulationCommand.show(welcome(folder, system.nodes))
      let commands = try CommandReader(pipe: folder.file("orders"))
      await console.run(commands)
      commands.close()
    } catch {
      SimulationCommand.printError(RunCommand.wrapped("\(error)"))
      code = .invalid
    }
    await cluster.shutDown()
    await system.close()
    return code
  }

  private static func welcome(_ folder: RunFolder, _ nodes: Int) -> String {
    let path = folder.path.contains("/") ? folder.path : "./\(folder.path)"
    return """
      All \(nodes) nodes are ready. In another terminal, run kvctl through a node's script:
        \(path)/n1 put color blue
        \(path)/n\(nodes) get color
      Type commands here, or send them with: echo 'cut n\(nodes)' > \(path)/orders
      'help' lists the commands; 'quit' stops the nodes.
      """
  }
}
