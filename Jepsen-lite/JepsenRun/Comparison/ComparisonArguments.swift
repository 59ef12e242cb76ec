internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVText

/// Command-line arguments of `jepsen-lite compare`.
struct ComparisonArguments {
  /// The keyspaces that can be compared, with their column names in the report.
  static let known: [(name: String, keyspace: KVKeyspace, text: String)] = [
    ("cp", .defaultKeyspace, "a leader orders all calls"),
    ("quorum", KVKeyspace("quorum", level: .quorum), "ap; a majority answers; last write wins"),
    ("one", KVKeyspace("one", level: .one), "ap; one replica answers; last write wins"),
    (
      "sloppy", KVKeyspace("sloppy", level: .one, isSloppy: true),
      "ap; as one, but any node accepts writes"
    ),
    (
      "siblings", KVKeyspace("siblings", level: .one, conflict: .siblings),
      "ap; one replica answers; conflicting writes are kept"
    ),
    (
      "mergeable", KVKeyspace("mergeable", level: .one, conflict: .set),
      "ap; one replica answers; sets and counters merge"
    ),
    ("all", KVKeyspace("all", level: .all), "ap; all replicas answer; last write wins"),
  ]

  /// The load that is applied to each keyspace, in the form of `jepsen-lite run` arguments.
  var load: RunArguments
  var partition: [[Int]]?
  /// The scenario's name or path, as the user gave it.
  private let scenarioArgument: String?
  /// The nemeses given with `--nemesis`.
  var requestedNemeses: [String] = []
  /// Duration of the network partition or of the nemesis phase.
  let faultMilliseconds: Int
  let columns: [(name: String, keyspace: KVKeyspace, text: String)]

  init(_ arguments: [String], now: String, readFile: RunArguments.FileReader) throws(UsageError) {
    let parsed = try ComparisonCommand.spec.parse(arguments, lastValueWins: true)
    scenarioArgument = parsed.positionals.first
    var scenario: Scenario?
    if let scenarioArgument { scenario = try Scenario(scenarioArgument, readFile: readFile) }
    let settings = Settings(ComparisonCommand.spec, parsed, stored: scenario?.settings ?? [])
    faultMilliseconds = Int((try settings.duration("seconds", 1...86_400) * 1000).rounded())
    var levels = settings.texts("levels")
    let ofRun = Settings(
      RunCommand.spec, try RunCommand.spec.parse([]), stored: scenario?.settings ?? [])
    if ofRun.isOn("sloppy"), !settings.isExplicit("levels") { levels.append("sloppy") }
    columns = try Self.columns(levels)
    let ways = [
      scenario != nil, settings.has("partition"), settings.has("schedule"),
      settings.has("nemesis") && settings.texts("nemesis").map { $0.lowercased() } != ["none"],
    ]
    guard ways.count(where: \.self) <= 1 else {
      throw UsageError("use only one of SCENARIO, --partition, --schedule and --nemesis")
    }
    let out = settings.text("out") ?? scenario.map { "runs/compare-\($0.name)-\(now)" }
    var run = ["--workload=shop", "--local-clients", "--out=\(out ?? "comparison-\(now)")"]
    if let scenario { run.append("--schedule=\(scenario.path)") }
    let shared = [
      "schedule", "nemesis", "rate", "clients", "nodes", "seed", "bin", "force", "timeout",
      "replication", "first-port",
    ]
    for name in shared {
      if let value = settings.text(name) { run.append("--\(name)=\(value)") }
    }
    if settings.isOn("tls") { run.append("--tls") }
    load = try RunArguments(run) { [scenario] path throws(UsageError) in
      if let scenario { return scenario.schedule }
      return try readFile(path)
    }
    var warnings = ComparisonCommand.spec.overrideWarnings(arguments)
    if load.schedule != nil, settings.isExplicit("seconds") {
      if Double(faultMilliseconds) / 1000 < load.seconds {
        warnings.append("--seconds has no effect: the schedule needs \(Int(load.seconds)) s")
      }
      load.seconds = max(load.seconds, Double(faultMilliseconds) / 1000)
    }
    if !settings.has("clients") { load.clients = 2 * load.nodes }
    guard load.clients >= load.nodes else {
      throw UsageError("--clients must be at least \(load.nodes): each node needs a client")
    }
    guard load.nodes <= Self.maximumNodes else {
      throw UsageError(
        "compare supports at most \(Self.maximumNodes) nodes, because it stores a replica "
          + "of every key on every node by default")
    }
    if load.nemeses == ["none"] {
      let text = settings.text("partition") ?? "n\(load.nodes)"
      partition = try load.partition(text, milliseconds: faultMilliseconds)
      if settings.has("nemesis") {
        warnings.append("--nemesis none has no effect: compare injects --partition \(text)")
      }
    } else if load.schedule == nil {
      try useNemeses()
    }
    for setting in scenario?.settings ?? [] where !(shared + ["sloppy"]).contains(setting.name) {
      warnings.append(
        "the setting \(setting.name) (\(setting.origin)) has no effect: compare runs the workload "
          + "shop in each of its keyspaces")
    }
    load.remarks = warnings.map(RunArguments.warning)
  }

  private static let maximumNodes = 7

  /// Converts the nemeses to a fixed fault schedule. The schedule depends only on the arguments and
  /// never waits for the cluster, so every keyspace and every repetition sees the same faults.
  private mutating func useNemeses() throws(UsageError) {
    requestedNemeses = load.nemeses
    load.nemeses = [NemesisCatalog.schedule]
    load.seconds = Double(faultMilliseconds) / 1000
    let abilities = ClusterCapabilities(
      nodes: load.nodes, hasFramedLinks: !load.usesTLS, usesFaultLibrary: true,
      usesTLS: load.usesTLS)
    let problem =
      NemesisCatalog.problem(requestedNemeses, abilities)
      ?? FaultSchedule.problem(requestedNemeses, seconds: load.seconds)
    if let problem { throw UsageError(problem) }
    let rounds = FaultSchedule.make(
      requestedNemeses, milliseconds: faultMilliseconds, seed: load.seed, abilities)
    load.faults = rounds.flatMap(\.plans).map { plan in
      ScheduledFault(
        startMilliseconds: plan.startMilliseconds, lengthMilliseconds: plan.lengthMilliseconds,
        action: plan.action, seed: plan.seed)
    }
  }

  /// Formats a duration as the value of a flag, such as `60` or `1.5`.
  private static func seconds(_ milliseconds: Int) -> String {
    milliseconds.isMultiple(of: 1000) ? "\(milliseconds / 1000)" : "\(Double(milliseconds) / 1000)"
  }

  private static func columns(
    _ levels: [String]
  ) throws(UsageError) -> [(name: String, keyspace: KVKeyspace, text: String)] {
    var names = ["cp"]
    for level in levels {
      let settings = try ComparisonCommand.spec.settings(["--levels=\(level)"])
      names.append(try settings.word("levels", among: known.map(\.name)))
    }
    return known.filter { names.contains($0.name) }
  }

  /// The command line that repeats this comparison, without `--out` and `--force`.
  var command: String {
    var words = ["jepsen-lite compare"]
    let faultSeconds = Self.seconds(faultMilliseconds)
    if let partition {
      words.append(
        "--partition \(NetworkPartition.groups(partition).scheduleText) --seconds \(faultSeconds)")
    } else if let schedule = load.schedule {
      let seconds = Self.seconds(Int((load.seconds * 1000).rounded()))
      let source =
        scenarioArgument.map(\.shellWord) ?? Shell.flag("schedule", schedule)
      words.append("\(source) --seconds \(seconds)")
    } else {
      words.append("--nemesis \(requestedNemeses.joined(separator: ",")) --seconds \(faultSeconds)")
    }
    let levels = columns.count > 1 ? Array(columns.dropFirst()) : columns
    words.append("--levels \(levels.map(\.name).joined(separator: ","))")
    words.append("--rate \(load.rate) --clients \(load.clients) --nodes \(load.nodes)")
    if let replication = load.replication { words.append("--replication \(replication)") }
    words.append("--seed \(load.seed)")
    if let timeout = load.timeoutFlag { words.append(timeout) }
    if load.usesTLS { words.append("--tls") }
    if let bin = load.bin { words.append(Shell.flag("bin", bin)) }
    return words.joined(separator: " ")
  }

  /// Returns the `jepsen-lite run` arguments that describe one keyspace's load and faults, so that
  /// the keyspace's history can be checked like that of an ordinary run.
  func asRun(_ keyspace: KVKeyspace) -> RunArguments {
    var run = load
    run.mode = keyspace.level == nil ? .cp : .ap
    run.level = keyspace.level ?? .quorum
    run.conflict = keyspace.conflict
    run.isSloppy = keyspace.isSloppy
    // The injected faults are stored as a schedule file in the keyspace's output directory.
    run.schedule = load.faults.isEmpty ? nil : StoredRun.schedule
    return run
  }
}
