internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVSaga
internal import KVWire

/// The workload, as configured by the command-line flags.
struct Plan: Sendable {
  enum Operation: String, Sendable, CaseIterable {
    case put, get, mixed, scan, saga, task, steps, transfer, txn, watch, lock, cross, atomic, fill
    case incr, sadd
    /// The conflict policy that the workload needs in an ap keyspace.
    var conflict: KVBase.ConflictPolicy {
      self == .incr ? .counter : self == .sadd ? .set : .lastWriteWins
    }
    /// Whether the workload first writes all its keys.
    var preloads: Bool { readsKeys || self == .sadd }
    var readsKeys: Bool { self == .get || self == .mixed || self == .scan || self == .atomic }
    var spansPartitions: Bool { self == .cross || self == .atomic }
    var onlyPuts: Bool { self == .put || self == .fill }
    /// Whether each operation changes several records.
    var hasSteps: Bool { [.saga, .task, .steps, .transfer].contains(self) }
    var isCoordination: Bool { self == .txn || self == .watch || self == .lock }
    /// Whether the workload uses the public client API, with one task for each client.
    var usesTasks: Bool { hasSteps || isCoordination }
    var name: String { rawValue }
  }

  enum Distribution: Sendable { case uniform, zipfian }

  var op: Operation
  var mix: Mix
  var clients: Int
  /// The target rate in calls per second. If `nil`, each client starts its next call as soon as the
  /// previous one finishes.
  var rate: Int?
  var conns: Int
  var threads: Int
  var seconds: Double
  var warmup: Double
  var keys: Int
  var valueSize: Int
  var hasDistinctValues: Bool
  var distribution: Distribution
  var seed: UInt64
  var loads: Bool
  /// Whether a missing keyspace is created. A cp keyspace that the user names must exist.
  var createsKeyspace: Bool
  /// The settings of the ap keyspace, or `nil` in cp mode.
  var apSettings: APSettings?
  /// The number of counters that each operation increments with `--op saga` or `--op steps`.
  var steps: Int
  var locks: Bool
  var choosesIDs: Bool
  /// The lifetime of the idempotency keys of `--op steps`, or `nil` if it uses none.
  var keyMilliseconds: UInt64?
  var endpoints: [String]
  var timeout: Duration
  var options: CallOptions
  /// The options for puts. They equal `options`, unless `--consistency` names a level that only
  /// reads support. Puts then use the default level.
  var writeOptions: CallOptions
  var core: ClientSettings
  var security: Client.Security

  init(_ settings: Settings) throws {
    let operations = Operation.allCases.map { (name: $0.name, value: $0) }
    op = try settings.choice("op", operations) ?? .put
    mix = try Mix(settings, op: op)
    clients = try settings.integer("clients", in: 1...100_000) ?? 64
    rate = try settings.integer("rate", in: 1...10_000_000)
    if rate != nil, op.usesTasks || op == .fill {
      throw UsageError("--rate cannot be used with --op \(op.name)")
    }
    conns = min(try settings.integer("conns", in: 1...1000) ?? 8, clients)
    threads = min(try settings.integer("threads", in: 1...64) ?? 1, conns)
    seconds = try settings.duration("seconds").map { $0 / .seconds(1) } ?? 10
    warmup = try settings.duration("warmup", allowsZero: true).map { $0 / .seconds(1) } ?? 2
    keys = try settings.integer("keys", in: 1...1_000_000_000) ?? 100_000
    valueSize = try settings.bytes("value-size", in: 0...Limits.valueBytes) ?? 256
    hasDistinctValues = settings.isOn("distinct-values")
    distribution =
      try settings.choice("distribution", [("uniform", .uniform), ("zipfian", .zipfian)])
      ?? .uniform
    seed = try settings.integer("seed", in: 0...UInt64.max) ?? 1
    loads = op.preloads && !settings.isOn("no-load")
    steps = try settings.integer("steps", in: 1...SagaLimits.steps) ?? 2
    locks = settings.isOn("lock")
    choosesIDs = settings.isOn("ids")
    keyMilliseconds = try Self.keyMilliseconds(settings)
    endpoints = settings.texts("endpoints")
    apSettings = try Self.apSettings(settings, op: op)
    let isAP: Bool = apSettings != nil
    if locks, op != .saga { throw UsageError("--lock requires --op saga") }
    if op == .transfer { keys = Transfers.accounts.count }
    if op.isCoordination { keys = op == .txn ? 2 * clients : clients }
    let kind: String = op.conflict.isMergeable ? op.conflict.name : isAP ? "ap" : "cp"
    options = CallOptions(keyspace: settings.text("keyspace") ?? "bench-\(kind)")
    if op == .sadd { options.set = Bytes("set-\(keys)") }
    createsKeyspace = isAP || !settings.has("keyspace")
    timeout = try settings.duration("timeout") ?? .seconds(10)
    options.timeout = TimeAmount(timeout)
    options.consistency = try settings.choice("consistency", Levels.reads)
    if op.isCoordination || op.spansPartitions, options.consistency != nil {
      throw UsageError("--consistency cannot be used with --op \(op.name)")
    }
    writeOptions = options
    if !isAP, let level = options.consistency, level != .linearizable, level != .quorum {
      guard level.isReadOnly || op.hasSteps else {
        throw UsageError(
          level.refusal(in: .cp, isWrite: op.onlyPuts)
            + "; for an ap keyspace, use --mode ap --level LEVEL")
      }
      writeOptions.consistency = nil
      // The result reports this level, and a workload without reads does not use it.
      if op.onlyPuts { options.consistency = nil }
    }
    if let apSettings {
      guard options.consistency == nil else {
        throw UsageError("--consistency requires --mode cp; with --mode ap, use --level")
      }
      options.consistency = Consistency(name: apSettings.level.name)
      writeOptions.consistency = options.consistency
    }
    core = try Client.settings(settings.texts("endpoints"))
    core.software = "kvbench"
    security = try SecurityFlags.security(settings)
  }

  /// Throws for the input that must not be ignored. Returns a warning for each given count that is
  /// higher than the workload can use, and for each flag that it does not use.
  func check(_ settings: Settings, environment: [String: String]) throws(UsageError) -> [String] {
    let counts = [("conns", conns, "clients"), ("threads", threads, "conns")]
    let reduced = counts.compactMap { name, used, limit -> String? in
      guard settings.isExplicit(name), (settings.text(name).flatMap({ Int($0) }) ?? 0) > used else {
        return nil
      }
      return "warning: using --\(name) \(used), because it can't exceed --\(limit)"
    }
    var ignored = try IgnoredInput(
      settings, flags: Bench.spec.flags, environmentPrefix: Bench.environmentPrefix,
      environment: environment)
    // The user may mean the cluster and the credentials of kvctl, or the defaults of kvbench.
    let replacements: KeyValuePairs = [
      "endpoints": ["endpoints"], "config": ["endpoints", "config"],
      "certs-dir": ["certs-dir", "ca-file"], "ca-file": ["ca-file", "certs-dir"],
      "token-file": ["token-file", "user", "cert-file"],
      "user": ["user", "token-file", "cert-file"],
    ]
    for (name, flags) in replacements where !flags.contains(where: settings.isExplicit) {
      let variable = Settings.variable(name, prefix: "KVCTL_")
      guard environment[variable]?.isEmpty == false else { continue }
      let own = Settings.variable(name, prefix: Bench.environmentPrefix)
      throw UsageError("\(variable) is set, but only kvctl reads it: pass --\(name), or set \(own)")
    }
    let hasCounters = op == .saga || op == .steps
    let hasValues: Bool = !op.hasSteps && op != .lock && !op.conflict.isMergeable
    let isUsed: [String: Bool] = [
      "steps": hasCounters, "keys": hasCounters || !op.usesTasks,
      "seed": hasCounters || !op.usesTasks || hasValues && hasDistinctValues,
      "value-size": hasValues, "distinct-values": hasValues,
      "seconds": op != .fill, "warmup": op != .fill,
      "distribution": !op.usesTasks && op != .fill, "threads": !op.usesTasks,
      "no-load": op.preloads, "ids": op == .saga, "idempotent": op == .steps,
      "consistency": !op.hasSteps && options.consistency != nil,
    ]
    ignored.add(flags: isUsed.filter { !$0.value }.map(\.key), "--op \(op.name) does not use it")
    return reduced + ignored.warnings
  }

  private static func apSettings(_ settings: Settings, op: Operation) throws -> APSettings? {
    guard try settings.choice("mode", [("cp", false), ("ap", true)]) == true else {
      if op.conflict.isMergeable { throw UsageError("--op \(op.name) requires --mode ap") }
      guard let extra = ["level", "durability"].first(where: settings.has) else { return nil }
      throw UsageError("--\(extra) requires --mode ap")
    }
    if op.usesTasks || op.spansPartitions { throw UsageError("--op \(op.name) requires --mode cp") }
    var result: APSettings = try APFlags.settings(settings)
    result.conflict = op.conflict
    if let problem: String = result.problem { throw UsageError(problem) }
    return result
  }

  private static func keyMilliseconds(_ settings: Settings) throws -> UInt64? {
    guard let time: Duration = try settings.duration("idempotent") else { return nil }
    guard (.milliseconds(1) ... .milliseconds(IdempotencyKey.longestMilliseconds)).contains(time)
    else { throw UsageError("invalid --idempotent: the time must be between 1ms and 24h") }
    return TimeAmount(time).milliseconds
  }

  /// Returns the index of the key that is loaded at `position`. Ascending keys need little
  /// compaction, so `fill` permutes them with a prime that exceeds the maximum of `--keys`.
  func loadedKey(at position: Int) -> Int {
    op == .fill ? position * 2_654_435_761 % keys : position
  }

  /// Returns the first of the next 64 keys that is in another partition than the key at `index`.
  func partner(of index: Int, in map: ClusterMap, key: (Int) -> Bytes) -> Bytes? {
    guard let keyspace = map.keyspace(named: options.keyspace) else { return nil }
    let own = keyspace.partition(of: key(index), partitions: map.partitions)
    for offset in 1...64 {
      let other = key((index + offset) % keys)
      if keyspace.partition(of: other, partitions: map.partitions) != own { return other }
    }
    return nil
  }

  /// Returns the reason why the workload cannot use this existing keyspace, or `nil` if it can.
  func problem(withExisting keyspace: KeyspaceDescriptor) -> String? {
    guard let apSettings else {
      guard keyspace.mode == .ap else { return nil }
      return "'\(keyspace.name)' is an ap keyspace; use --mode ap --level LEVEL"
    }
    guard keyspace.mode == .ap, keyspace.apSettings.isPeriodic == apSettings.isPeriodic else {
      return "keyspace '\(keyspace.name)' already exists with a different mode or durability than"
        + " requested; choose another keyspace with -k"
    }
    // Puts do not read first, so with siblings every key would soon reach the sibling limit.
    guard keyspace.apSettings.conflict == op.conflict else {
      return "cannot benchmark keyspace '\(keyspace.name)': it uses --conflict"
        + " \(keyspace.apSettings.conflict.name), but --op \(op.name) needs \(op.conflict.name);"
        + " choose another keyspace with -k"
    }
    return nil
  }

  /// Returns the reason why the workload cannot use its keyspace, or `nil` if it can. A missing cp
  /// keyspace is reported later by the workload's own calls.
  func problem(in map: ClusterMap) -> String? {
    guard let keyspace = map.keyspace(named: options.keyspace) else { return nil }
    if op.spansPartitions, partner(of: 0, in: map, key: KeyTable.key) == nil {
      return "all keys of the workload are in one partition; --op \(op.name) needs several"
        + " partitions, enough --keys, and a keyspace that is not pinned"
    }
    return problem(withExisting: keyspace)
  }
}
