internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVSimulator
internal import KVText

/// Command-line arguments of `jepsen-lite run`.
struct RunArguments: Hashable, Sendable {
  enum System: String, Hashable, Sendable, CaseIterable { case kvnode, etcd }
  enum Mode: String, Hashable, Sendable, CaseIterable { case cp, ap }

  let workload: String
  var nemeses: [String]
  /// The sides of the network partition for the `partition` nemesis.
  var groups: [[Int]]?
  /// Path of a schedule file, which is used instead of nemeses.
  var schedule: String?
  /// The explicitly scheduled faults, such as those from the schedule file.
  var faults: [ScheduledFault] = []
  var seconds: Double
  /// Target rate of workload steps per second across all clients. A step consists of one or a few
  /// operations. 0 means no limit.
  let rate: Int
  var clients: Int
  let nodes: Int
  var replication: Int?
  /// The zone of each node, or an empty list.
  let zones: [String]
  let seed: UInt64
  var out: String
  let system: System
  let bin: String?
  let reads: String
  /// Mode of the keyspace that the clients use. `level` applies only to an ap keyspace.
  var mode: Mode
  var level: QuorumLevel
  var conflict: ConflictPolicy
  var isSloppy: Bool
  let logKeep: String?
  let workers: [Int]?
  let keys: Int?
  let timeoutMilliseconds: Int
  /// Minimum completed operations per second for a valid run. `nil` means a fifth of `rate`, or 10
  /// if the rate is unlimited.
  let minimumRate: Double?
  let plant: String?
  let usesTLS: Bool
  let frontEnd: KVFrontEndProtocol?
  let redelivers: Bool
  let keepsData: Bool
  /// It depends on the machine, so `command` omits it.
  let firstPort: Int?
  /// Whether to overwrite an earlier run in the output directory.
  var replacesRun: Bool
  /// Whether each client belongs to a node, and is cut off together with it.
  var hasLocalClients: Bool
  /// The command as the user gave it, if the run has a scenario or `--partition`.
  private(set) var shortCommand: String?
  /// Text to print before the run: the scenario's description, and warnings about unused input.
  var remarks: [String] = []

  /// Returns the text of a file, or `nil` if the file does not exist.
  typealias FileReader = (String) throws(UsageError) -> String?

  /// - Parameter now: The time, for the name of the default output directory.
  init(_ arguments: [String], now: String = "", readFile: FileReader) throws(UsageError) {
    let parsed = try RunCommand.spec.parse(arguments, lastValueWins: true)
    var scenario: Scenario?
    if let name = parsed.positionals.first { scenario = try Scenario(name, readFile: readFile) }
    let stored = try RunConfig.settings(inFiles: parsed.flags["config"] ?? [], readFile)
    let settings = Settings(RunCommand.spec, parsed, stored: (scenario?.settings ?? []) + stored)
    let policies: [ConflictPolicy] = [.lastWriteWins, .siblings, .counter, .set]
    conflict = try settings.choice("conflict", policies.map { ($0.name, $0) }) ?? .lastWriteWins
    workload =
      conflict.isMergeable && !settings.isExplicit("workload")
      ? conflict.name : try settings.word("workload", among: WorkloadCatalog.all.map(\.name))
    nemeses = settings.texts("nemesis").map { $0.lowercased() }
    schedule = settings.text("schedule") ?? scenario?.path
    // A scheduled fault may start after almost a day, and last almost another day.
    seconds = try settings.duration("seconds", 1...(schedule == nil ? 1 : 3) * 86_400)
    rate = try settings.number("rate", 0...1_000_000)
    clients = try settings.number("clients", 1...256)
    nodes = try settings.number("nodes", 1...9)
    replication = try RunCommand.replication(in: settings, nodes: nodes)
    zones = settings.texts("zones")
    seed = try settings.number("seed", 0...UInt64(Int.max))
    out = settings.text("out") ?? ""
    system = try settings.choice("system") ?? .kvnode
    bin = settings.text("bin")
    reads = try settings.word("reads", among: ["read-index", "lease"])
    mode = try settings.choice("mode") ?? .cp
    level = try settings.choice("level", APFlags.levels) ?? .quorum
    firstPort = try settings.integer("first-port", in: PortSequence.firstPorts)
    isSloppy = settings.isOn("sloppy")
    _ = try settings.bytes("log-keep")
    logKeep = settings.text("log-keep")
    workers = try settings.workerCounts()
    keys = try settings.integer("keys", in: 1...100_000)
    frontEnd = try settings.choice("via") ?? (workload == QueueWorkload.name ? .redis : nil)
    redelivers = settings.isOn("redeliver")
    timeoutMilliseconds =
      frontEnd == .redis && !settings.isExplicit("timeout")
      ? Self.redisTimeoutSeconds * 1000
      : Int((try settings.duration("timeout", 0.05...60) * 1000).rounded())
    minimumRate = settings.has("min-rate") ? try settings.number("min-rate", 0...1e6) : nil
    plant = settings.text("plant").map(Planting.canonicalName)
    usesTLS = settings.isOn("tls")
    keepsData = settings.isOn("keep-data")
    replacesRun = settings.isOn("force")
    hasLocalClients = settings.isOn("local-clients")
    do throws(FaultSchedule.Problem) {
      if let text = settings.text("groups") {
        groups = try NetworkPartition.groups(ScheduleTokenizer(text).remaining[...])
      }
    } catch {
      throw UsageError("--groups: \(error.text)")
    }
    let isLengthGiven = parsed.flags["seconds"] != nil
    if scenario != nil || settings.has("partition") {
      try useShortForm(scenario, settings, now: now)
    }
    if let schedule {
      guard let text = scenario == nil ? try readFile(schedule) : scenario?.schedule else {
        throw UsageError("can't read the schedule \(schedule): no such file")
      }
      try use(schedule, text, isLengthGiven: isLengthGiven)
    }
    try validate(given: Array(parsed.flags.keys))
    remarks += (RunCommand.spec.overrideWarnings(arguments) + unused(settings)).map(Self.warning)
  }

  static func warning(_ text: String) -> String { Terminal.wrapped("warning: \(text)") }

  /// Applies a scenario or `--partition`. Both place the clients at the nodes if that is possible,
  /// and have a default output directory.
  private mutating func useShortForm(
    _ scenario: Scenario?, _ settings: Settings, now: String
  ) throws(UsageError) {
    let ways = [scenario != nil, settings.has("partition"), settings.has("schedule")]
    guard ways.count(where: \.self) == 1, nemeses == ["none"] else {
      throw UsageError("use only one of SCENARIO, --partition, --schedule and --nemesis")
    }
    if let about = scenario?.about, !about.isEmpty { remarks.append(about + "\n") }
    if let text = settings.text("partition") {
      _ = try partition(text, milliseconds: Int((seconds * 1000).rounded()))
    }
    if !settings.has("local-clients") { hasLocalClients = system == .kvnode && frontEnd == nil }
    if out.isEmpty { out = "runs/\(scenario?.name ?? "partition")-\(now)" }
    shortCommand = settings.command(again: settings.positionals, omitting: ["out", "force"])
  }

  /// Length of the fault-free periods before and after the fault of `--partition`.
  private static let faultFreeMilliseconds = 10_000

  /// Schedules the network partition `text`, such as `n3` or `n1,n2/n3`, and returns its sides.
  mutating func partition(_ text: String, milliseconds: Int) throws(UsageError) -> [[Int]] {
    var sides: [[Int]]
    do throws(FaultSchedule.Problem) {
      let list = ScheduleTokenizer(text).remaining[...]
      sides =
        list.contains("/") ? try NetworkPartition.groups(list) : [try NodeChoice.nodes(list)]
    } catch {
      throw UsageError("--partition: \(error.text)")
    }
    guard nodes > 1 else {
      throw UsageError("a network partition needs more than one node: use --nodes 3")
    }
    if sides.count == 1 { sides.insert((1...nodes).filter { !sides[0].contains($0) }, at: 0) }
    if let strange = sides.joined().first(where: { !(1...nodes).contains($0) }) {
      throw UsageError("--partition: no node n\(strange) in a cluster of \(nodes) nodes")
    }
    guard !sides[0].isEmpty else {
      throw UsageError("--partition lists all nodes: leave at least one for the other side")
    }
    nemeses = [NemesisCatalog.schedule]
    faults = [
      ScheduledFault(
        startMilliseconds: Self.faultFreeMilliseconds, lengthMilliseconds: milliseconds,
        action: .partition(.groups(sides)))
    ]
    seconds = Double(2 * Self.faultFreeMilliseconds + milliseconds) / 1000
    return sides
  }

  /// Describes the settings that the user gave and that have no effect on this run.
  private func unused(_ settings: Settings) -> [String] {
    let isLengthStored = settings.setting("seconds").origin != .flag
    let rules: [(applies: Bool, flags: [String], reason: String)] = [
      (system == .etcd, Self.kvnodeFlags, "with --system etcd"),
      (system == .kvnode && mode == .cp, ["level", "conflict"], "without --mode ap"),
      (system == .kvnode && mode == .ap, ["reads"], "on an ap keyspace"),
      (workload == "shop" && conflict != .lastWriteWins, ["keys"], "on a shop without registers"),
      (schedule != nil && isLengthStored, ["seconds"], "with a schedule: use --seconds"),
    ]
    return rules.filter(\.applies).flatMap { rule in
      rule.flags.filter(settings.isExplicit).map { name in
        "the setting \(name) (\(settings.setting(name).origin)) has no effect \(rule.reason)"
      }
    }
  }

  private static let kvnodeFlags = [
    "reads", "log-keep", "workers", "plant", "mode", "level", "conflict", "tls", "replication",
    "zones",
  ]

  /// Checks the combination of settings. `given` lists the flags on the command line.
  private func validate(given: [String]) throws(UsageError) {
    guard !out.isEmpty else {
      throw UsageError(
        "--out is missing: specify an output directory, or a scenario such as isolated-node")
    }
    guard !hasLocalClients || system == .kvnode && frontEnd == nil else {
      throw UsageError("--local-clients can't be combined with --system etcd or --via")
    }
    if system == .etcd {
      guard WorkloadCatalog.named(workload)?.usesLibrary != true else {
        throw UsageError(
          "the workload \(workload) uses kvstore's client library: it can't run with --system etcd")
      }
      guard bin != nil else {
        throw UsageError("--system etcd needs --bin, the directory of the etcd executable")
      }
      for flag in Self.kvnodeFlags where given.contains(flag) {
        throw UsageError("--\(flag) applies only to kvnode, not to --system etcd")
      }
    }
    guard !isSloppy || system == .kvnode && mode == .ap && level == .one else {
      throw UsageError("--sloppy requires kvnode with --mode ap --level one; or use --sloppy=false")
    }
    guard !redelivers || workload == QueueWorkload.name else {
      throw UsageError("--redeliver requires --workload queue")
    }
    if let groups {
      guard nemeses.contains(NemesisCatalog.partition) else {
        throw UsageError("--groups requires --nemesis partition")
      }
      guard groups.flatMap(\.self).allSatisfy((1...nodes).contains) else {
        throw UsageError("--groups names an unknown node: the cluster has \(nodes) nodes")
      }
    }
    if let problem = problemWithMode(given) ?? problemWithFrontEnd { throw UsageError(problem) }
  }

  /// An error message if the front end cannot express the run.
  private var problemWithFrontEnd: String? {
    guard let frontEnd else { return nil }
    guard system == .kvnode else { return "--via applies only to kvnode, not to --system etcd" }
    guard mode == .cp || frontEnd == .http else {
      return "--via \(frontEnd.rawValue) requires --mode cp"
    }
    let fitting = WorkloadCatalog.all.filter { $0.frontEnds.contains(frontEnd) }.map(\.name)
    guard !fitting.contains(workload) else { return nil }
    return "the workload \(workload) can't run with --via \(frontEnd.rawValue): omit --via, or use "
      + "one of the workloads \(fitting.joined(separator: ", "))"
  }

  /// Parses the text of a schedule. Without `--seconds`, the load continues for a while after the
  /// last fault.
  private mutating func use(
    _ schedule: String, _ text: String, isLengthGiven: Bool
  ) throws(UsageError) {
    guard nemeses == ["none"] else {
      throw UsageError("--schedule and --nemesis can't be combined: omit --nemesis")
    }
    do throws(FaultSchedule.Problem) {
      faults = try FaultSchedule.parse(text)
    } catch {
      throw UsageError("\(schedule): \(error.text)")
    }
    let end = Double(faults.map(\.endMilliseconds).max() ?? 0) / 1000
    if !isLengthGiven { seconds = (end + Self.secondsAfterSchedule).rounded(.up) }
    // A run with membership changes extends the load automatically, so any length is accepted.
    guard seconds > end || faults.contains(where: { $0.action.change != nil }) else {
      throw UsageError(
        "the run is too short for its last fault, which ends at \(Self.short(end)) s: "
          + "increase --seconds")
    }
    nemeses = [NemesisCatalog.schedule]
  }

  private static let secondsAfterSchedule = 10.0

  /// Returns an error message if the workload or a flag does not apply to the keyspace's mode.
  private func problemWithMode(_ given: [String]) -> String? {
    guard mode == .ap else {
      let flag = ["level", "conflict"].first { given.contains($0) }
      return flag.map { "--\($0) requires --mode ap" }
    }
    guard WorkloadCatalog.named(workload)?.makeForAP != nil else {
      let fitting = WorkloadCatalog.all.filter { $0.makeForAP != nil }.map(\.name)
      return "the workload \(workload) and its checks rely on consensus, which an ap keyspace does "
        + "not provide: use --mode cp, or one of the workloads \(fitting.joined(separator: ", "))"
    }
    guard conflict != .lastWriteWins else { return nil }
    guard (conflict == .counter ? ["counter"] : ["set", "shop"]).contains(workload) else {
      return "the workload \(workload) does not handle --conflict \(conflict.name): use "
        + (conflict == .counter ? "the workload counter" : "the workload set or shop")
    }
    guard conflict.isMergeable, isSloppy || frontEnd != nil else { return nil }
    return "--conflict \(conflict.name) can't be combined with --sloppy or --via"
  }

  // MARK: Derived settings

  /// A run that completes fewer operations per second than this is invalid.
  var requiredRate: Double { minimumRate ?? (rate == 0 ? 10 : Double(rate) / 5) }

  /// The nemeses that inject faults, excluding those that only change membership.
  var faultNemeses: [String] {
    if !faults.isEmpty, faults.allSatisfy({ $0.action.change != nil }) { return [] }
    return nemeses.filter { $0 != "none" && !MemberChanges.isNemesis($0) }
  }

  /// The keyspace that clients use.
  var keyspace: KVKeyspace {
    if frontEnd == .redis { return .pinned }
    if frontEnd == .etcd { return .history }
    guard mode == .ap else { return WorkloadCatalog.named(workload)?.keyspace ?? .defaultKeyspace }
    return KVKeyspace("ap", level: level, conflict: conflict, isSloppy: isSloppy)
  }

  /// Describes a value that `command` could not print on one line, if there is one.
  var unprintableValue: String? {
    let values = ["--out": out, "--bin": bin, "--schedule": schedule, "--plant": plant]
    return values.compactMapValues(\.self).filter { $1 != $1.escaped }
      .map { "\($0) contains a control character: '\($1.escaped)'" }.min()
  }

  /// The shell command that repeats this run. `StoredCommand` parses it. It does not depend on a
  /// scenario file, which may change.
  var command: String {
    let schedule = shortCommand == nil ? schedule : "\(out)/\(StoredRun.schedule)"
    var words = [
      "jepsen-lite run", "--workload \(workload)",
      schedule.map { Shell.flag("schedule", $0) }
        ?? "--nemesis \(nemeses.joined(separator: ","))",
      "--seconds \(Self.short(seconds))", "--rate \(rate)", "--clients \(clients)",
      "--nodes \(nodes)", "--seed \(seed)",
    ]
    if let replication, system == .kvnode { words.append("--replication \(replication)") }
    if !zones.isEmpty, system == .kvnode {
      words.append(Shell.flag("zones", zones.joined(separator: ",")))
    }
    if system != .kvnode { words.append("--system \(system.rawValue)") }
    if let bin { words.append(Shell.flag("bin", bin)) }
    if let groups { words.append("--groups \(NetworkPartition.groups(groups).scheduleText)") }
    if mode == .ap { words.append("--mode ap --level \(level.name)") }
    if conflict != .lastWriteWins { words.append("--conflict \(conflict.name)") }
    if isSloppy { words.append("--sloppy") }
    if reads != "read-index" { words.append("--reads \(reads)") }
    if let workers { words.append("--workers " + workers.map(String.init).joined(separator: ",")) }
    if let logKeep { words.append(Shell.flag("log-keep", logKeep)) }
    if let keys { words.append("--keys \(keys)") }
    if let timeoutFlag { words.append(timeoutFlag) }
    if let minimumRate { words.append("--min-rate \(Self.short(minimumRate))") }
    if let plant { words.append(Shell.flag("plant", plant)) }
    if let frontEnd { words.append("--via \(frontEnd.rawValue)") }
    if redelivers { words.append("--redeliver") }
    if hasLocalClients { words.append("--local-clients") }
    if usesTLS { words.append("--tls") }
    if keepsData { words.append("--keep-data") }
    words.append(Shell.flag("out", out))
    return words.joined(separator: " ")
  }

  /// The `--timeout` flag for a printed command line, or `nil` if the timeout is the default.
  var timeoutFlag: String? {
    let seconds = Self.short(Double(timeoutMilliseconds) / 1000)
    let standard = frontEnd == .redis ? "\(Self.redisTimeoutSeconds)" : Self.defaultTimeout
    return seconds == standard ? nil : "--timeout \(seconds)"
  }

  static let defaultTimeout = "2"
  /// Exceeds the Redis front end's deadline of 3 s, so that the checks also cover the errors that
  /// it reports at that deadline.
  static let redisTimeoutSeconds = 4

  private static func short(_ number: Double) -> String {
    number == number.rounded() && abs(number) < 1e15 ? String(Int(number)) : String(number)
  }
}
