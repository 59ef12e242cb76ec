import Glibc
import KVBase
import KVCommandLine
internal import KVNodeContract
import KVServer

/// The entry point of `kvnode`. Reads the settings and serves until it receives a stop signal.
enum NodeMain {
  static func run(_ arguments: [String]) -> Never {
    do throws(UsageError) {
      if arguments.first == "config" {
        try showConfig(Array(arguments.dropFirst()))
      } else if arguments.first == "export" {
        let settings = try settings(ExportCommand.spec, Array(arguments.dropFirst()))
        if let settings { try ExportCommand.run(settings) }
      } else if arguments.first == "mark-restored" {
        let settings = try settings(MarkRestoredCommand.spec, Array(arguments.dropFirst()))
        if let settings { try MarkRestoredCommand.run(settings) }
      } else if arguments.first == "recover" {
        let settings = try settings(RecoverCommand.spec, Array(arguments.dropFirst()))
        if let settings { try RecoverCommand(settings).run() }
      } else if arguments.first == "version" || arguments.first == "--version" {
        Console.out("kvnode \(ToolVersion.current)\n")
      } else if arguments.first == "help" {
        Console.out(NodeFlags.run.help(environmentPrefix: NodeFlags.environmentPrefix))
      } else {
        try serve(arguments)
      }
      ExitCode.ok.exit()
    } catch {
      Console.reportError("kvnode", "\(error)")
      ExitCode.usage.exit()
    }
  }

  static func settings(
    _ spec: CommandSpec, _ arguments: [String]
  ) throws(UsageError) -> Settings? {
    let parsed = try spec.parse(arguments)
    if parsed.helpRequested {
      Console.out(spec.help(environmentPrefix: NodeFlags.environmentPrefix))
      return nil
    }
    var file: [UInt8] = []
    let settings = try Settings(
      spec, parsed, environmentPrefix: NodeFlags.environmentPrefix, environment: Console.environment
    ) { path throws(UsageError) in try Console.readText(path, original: &file) }
    try FormerDataDirectory.check(settings, file: file)
    return settings
  }

  private static func showConfig(_ arguments: [String]) throws(UsageError) {
    guard let settings = try settings(NodeFlags.config, arguments) else { return }
    try NodeSettings.validate(settings)
    var table = Table([.left("setting"), .elastic("value"), .left("from")])
    // Do not truncate values if the output goes to another program or a pager.
    if !Console.isOutputTerminal { table.width = .max }
    for setting in settings.all where setting.name != "config" {
      var value = setting.values.joined(separator: ",")
      var origin = "\(setting.origin)"
      if setting.values.isEmpty,
        let derived = try NodeSettings.derived(setting.name, settings)
      {
        (value, origin) = derived
      }
      if setting.name == "otlp-endpoint" { value = TracingFlags.withoutCredentials(value) }
      table.add([setting.name, value, origin])
    }
    Console.out(table.text())
  }

  private static func serve(_ arguments: [String]) throws(UsageError) {
    guard let settings = try settings(NodeFlags.run, arguments) else { return }
    var configuration = try NodeSettings.configuration(settings, version: ToolVersion.current)
    let id = configuration.node.node.rawValue
    let planted = try NodePlant.plant(on: configuration.node.node, environment: Console.environment)
    let stopped = StopSignal()
    // Block the stop signals before any thread is created, so that every thread inherits the mask
    // and only `sigwait` receives them.
    stopped.block()
    let format = LogFormat(
      node: id, isJSON: try LogFormat.isJSON(settings),
      lowestLevel: try LogFormat.lowestLevel(settings))
    let log: @Sendable (String) -> Void = { format.write($0) }
    // As an error, this message is logged at every level.
    if let planted { log("error: \(planted)") }
    let join = try NodeSettings.join(settings, configuration)
    let service = ServiceNotifier(socketName: Console.environment["NOTIFY_SOCKET"], log: log)
    let frontEnds: FrontEnds
    do {
      try configuration.loadCertificates(log: log)
      frontEnds = try FrontEnds(FrontEndSettings(settings), configuration, log: log)
    } catch {
      log("error: can't start: \(error)")
      ExitCode.other.exit()
    }
    if let join {
      service.starting("joining the cluster through \(join.contact)")
      do {
        try Server.checkStart(configuration, log: log)
        try join.prepare(&configuration)
      } catch {
        log("error: can't join the cluster through \(join.contact): \(error)")
        ExitCode.other.exit()
      }
    }
    service.starting("opening the data directory")
    let server: Server
    do {
      server = try Server(configuration, log: log) { problem in
        (problem == nil ? ExitCode.ok : .other).exitImmediately()
      }
    } catch {
      log("error: can't start: \((error as? StorageError)?.withRemedy ?? "\(error)")")
      ExitCode.other.exit()
    }
    frontEnds.nodeStarted(server)
    service.ready("listening on \(server.address)")
    log("listening on \(server.address), data in \(configuration.dataDirectory)")
    var requests = StopRequests()
    stopped.wait {
      server.reopenFiles()
      frontEnds.reloadCertificates()
    }
    _ = requests.add(at: ContinuousClock().now)
    service.stopping()
    frontEnds.drain { server.beginShutdown() }
    repeat { stopped.wait {} } while requests.add(at: ContinuousClock().now) != .stopAtOnce
    server.report(last: "received a second stop signal: stopping immediately")
    ExitCode.ok.exitImmediately()
  }
}
