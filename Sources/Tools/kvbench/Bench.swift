internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommandLine
internal import KVText
internal import KVWire

/// The `kvbench` tool. It parses the settings, runs the phases on the load threads, and prints the
/// result as JSON.
enum Bench {
  static let environmentPrefix = "KVBENCH_"

  static let spec = CommandSpec(
    "kvbench", "generate load on a cluster and report throughput and latency",
    examples: [
      ("kvbench --op put --seconds 10", "run puts: 64 clients, 8 connections"),
      ("kvbench --op get --clients 256 --conns 16", "load all keys, then read them"),
      ("kvbench --op mixed --distribution zipfian", "run half puts and half gets, with hot keys"),
      ("kvbench --op mixed --writes 5 --distribution zipfian", "run YCSB workload B"),
      ("kvbench --op scan --writes 5 --min-scan 1 --distribution zipfian", "run YCSB workload E"),
      ("kvbench --op fill --keys 5000000 --distinct-values", "store a large data set"),
      ("kvbench --mode ap --level one", "run puts at level one in ap mode"),
      ("kvbench --mode ap --op incr --keys 1", "increment one hot counter"),
      ("kvbench --op saga --steps 2 --clients 1", "run sagas that each increment two counters"),
    ],
    flags: [
      Flag(
        "op", value: "OP", default: "put",
        "workload: put, get, mixed (half puts, half gets), scan, fill (put every key once, in a"
          + " scattered order), incr (add 1 to an ap counter), sadd (add a member to the ap set"
          + " set-N, whose members are the N keys), saga (increment several counters"
          + " in a saga), task (a saga of one task, with a worker for each client),"
          + " steps (increment them one by one, without a saga), transfer (sagas that"
          + " move 1 between two accounts, half of the clients in each direction), txn (compare a"
          + " version, then put two keys), cross (a transaction that puts two keys in two"
          + " partitions), atomic (one that gets them), watch (the time from the start of a put to"
          + " its event at another client) or lock (the time from the start of a release to the"
          + " next acquisition)"
      ),
      Flag(
        "steps", value: "N", default: "2",
        "with --op saga or --op steps, the number of counters that each operation increments"),
      Flag("lock", "with --op saga, each step except the last locks its key"),
      Flag("ids", "with --op saga, choose a random ID for each saga, as an application would"),
      Flag(
        "idempotent", value: "TIME",
        "with --op steps, give each increment an idempotency key that holds for TIME, at most 24h."
          + " This needs a cluster without authentication"),
      Flag(
        "writes", value: "PERCENT",
        "with --op mixed, the share of puts (default: 50); with --op scan, the share of calls that"
          + " insert a new key (default: 0)"),
      Flag(
        "min-scan", value: "N",
        "with --op scan, each scan reads a random number of records from N to 100 (default: 100)"),
      Flag("clients", value: "N", default: "64", "number of clients, each with one call in flight"),
      Flag(
        "rate", value: "N",
        "start N calls per second instead of as many as possible. If all clients are busy, a call"
          + " waits, and the wait counts as latency"),
      Flag("conns", value: "N", default: "8", "connections to each node, shared by the clients"),
      Flag("threads", value: "N", default: "1", "number of load generator threads"),
      Flag(
        "seconds", value: "TIME", default: "10",
        "measurement time, such as 500ms, 2s or 1m; a bare number is seconds"),
      Flag("warmup", value: "TIME", default: "2", "warm-up time before measuring; 0 disables it"),
      Flag("keys", value: "N", default: "100000", "number of distinct keys"),
      Flag("value-size", value: "BYTES", default: "256", "size of each value"),
      Flag(
        "distinct-values",
        "generate a new value for each write, which compresses to about half of its size. By"
          + " default all values are equal"),
      Flag(
        "consistency", value: "LEVEL",
        "with --mode cp, the consistency level: linearizable, quorum, session or stale. The last"
          + " two apply only to reads, and puts ignore them"),
      Flag(
        "mode", value: "MODE", default: "cp",
        "keyspace mode, cp or ap; any ap keyspace is created if it does not exist"),
      Flag(
        "level", value: "LEVEL",
        "with --mode ap, the consistency level: one, quorum (the default) or all"),
      Flag(
        "durability", value: "WHEN",
        "with --mode ap, when writes are acknowledged: synced (after fsync, the default) or"
          + " periodic (before fsync)"),
      Flag(
        "keyspace", short: "k", value: "NAME",
        "keyspace to use. The default is 'bench-cp' with --mode cp and 'bench-ap' with --mode ap,"
          + " but 'bench-counter' for incr and 'bench-set' for sadd. It is created if it does not"
          + " exist"),
      Flag(
        "distribution", value: "NAME", default: "uniform", "key distribution: uniform or zipfian"),
      Flag(
        "timeout", value: "TIME", default: "10s",
        "timeout of each call, such as 500ms or 2s; a bare number is seconds"),
      Flag(
        "endpoints", value: "LIST", default: "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403",
        repeats: true, "comma-separated node addresses"),
      Flag("seed", value: "N", default: "1", "random seed"),
      Flag("no-load", "skip preloading the missing keys for --op get, mixed, scan or sadd"),
      Flag("config", value: "FILE", "config file with 'flag = value' lines"),
    ] + SecurityFlags.client,
    notes: [
      "The result is one JSON object on standard output, with the fields system, op, mode, level,"
        + " durability, clients, conns, value_size, keys, ops, failed, ops_per_s, p50_us, p90_us,"
        + " p99_us, p999_us and max_us. A read of a missing key counts as failed.",
      "With --rate, ops and ops_per_s include the calls that finish after the measurement time. The"
        + " field goodput_per_s counts only the calls that succeed within it.",
      "With --op transfer, the field transfers covers every saga, including those outside the"
        + " measurement time: completed_per_s, compensated, unfinished (stuck, or failed with an"
        + " error) and net (the amount moved from account-0 to account-1).",
      "With --op txn, watch or lock, each client has its own keys and stops at its first failure."
        + " watch and lock open a second set of connections, for the watchers and the contenders.",
      "kvbench stops and exits with 7 if a node denies a call. It needs the admin role only to"
        + " create a missing keyspace.",
      "kvbench leaves its records (key-000000000000 and so on) in the keyspace. Remove them with"
        + " 'kvctl keyspace drop bench-cp'. Workloads that write also overwrite existing records.",
      "Preloading changes no existing record. With --op get, value_size is therefore the average"
        + " size of the values that were read.",
    ])

  static func run(_ arguments: [String]) -> ExitCode {
    do {
      if let first = arguments.first, ["version", "--version"].contains(first) {
        IgnoredInput.report(extra: arguments.dropFirst(), after: "kvbench \(first)")
        Console.out("kvbench \(ToolVersion.current)\n")
        return .ok
      }
      let joined = CommandSpec.joiningLists(in: arguments, flags: spec.flags)
      let parsed = try spec.parse(arguments.first == "help" ? ["--help"] : joined)
      if parsed.helpRequested {
        if arguments.first == "help" {
          IgnoredInput.report(extra: arguments.dropFirst(), after: "kvbench help")
        }
        Console.out(spec.help(environmentPrefix: environmentPrefix))
        return .ok
      }
      if let extra = parsed.positionals.first {
        throw UsageError("unexpected argument '\(extra)'; \(spec.usageLine)")
      }
      let settings = try Settings(
        spec, parsed, environmentPrefix: environmentPrefix, environment: Console.environment,
        read: Console.readText)
      let plan = try Plan(settings)
      for warning in try plan.check(settings, environment: Console.environment) {
        Console.err(warning)
      }
      return try run(plan)
    } catch let error as UsageError {
      Console.reportError("kvbench", "\(error)".escaped)
      return .usage
    } catch let error as KVError {
      Console.reportError("kvbench", error.message.escaped)
      return ExitCode(error)
    } catch {
      Console.reportError("kvbench", "\(error)".escaped)
      return .other
    }
  }

  private static func run(_ plan: Plan) throws -> ExitCode {
    if plan.op.usesTasks {
      if plan.createsKeyspace {
        let thread = try LoadThread(index: 0, plan: plan)
        defer { thread.stop() }
        try prepare(thread)
      }
      let result = try plan.op.hasSteps ? SagaLoad(plan).run() : CoordinationLoad(plan).run()
      if let denial = result.denial { throw denial }
      if let problem = result.firstProblem { Console.err("first failure: \(problem)") }
      Console.out(result.line(plan) + "\n")
      return result.histogram.count > 0 ? .ok : .unavailable
    }
    var threads: [LoadThread] = []
    for index in 0..<plan.threads {
      threads.append(try LoadThread(index: index, plan: plan))
    }
    defer { for thread in threads { thread.stop() } }
    try prepare(threads[0])
    if plan.op == .fill { return try fill(threads, plan) }
    if plan.loads {
      let clock = Progress("load")
      let failed = try phase(threads, .load).failed
      let seconds = Measure.decimal(clock.seconds)
      guard failed == 0 else {
        Console.err("kvbench: \(failed) of \(plan.keys) keys could not be loaded")
        return .unavailable
      }
      Console.err("loaded \(Measure.grouped(plan.keys)) keys in \(seconds) s")
    }
    let result = try phase(threads, .measure)
    Console.out(result.line(plan) + "\n")
    return result.histogram.count > 0 ? .ok : .unavailable
  }

  private static func prepare(_ thread: LoadThread) throws {
    if let problem = try phase([thread], .prepare).firstProblem { throw UsageError(problem) }
  }

  private static func fill(_ threads: [LoadThread], _ plan: Plan) throws -> ExitCode {
    let began: ContinuousClock.Instant = .now
    let result: LoadResult = try phase(threads, .load)
    var measured: Plan = plan
    measured.seconds = began.duration(to: .now) / .seconds(1)
    Console.out(result.line(measured) + "\n")
    return result.failed == 0 ? .ok : .unavailable
  }

  private static func phase(_ threads: [LoadThread], _ kind: Phase) throws -> LoadResult {
    for thread in threads { thread.begin(kind) }
    var total = LoadResult()
    for thread in threads { total.merge(thread.wait()) }
    if let denial = total.denial { throw denial }
    if kind != .prepare, let problem = total.firstProblem {
      Console.err("first failure: \(problem)")
    }
    return total
  }
}

enum Phase: Sendable {
  /// Checks that the keyspace suits the workload, and creates a missing one.
  case prepare
  case load, measure
}

/// The latencies and failures measured by one thread, or merged from all threads.
struct LoadResult: Sendable {
  var histogram = Histogram()
  /// The calls in `histogram` that finished before the end of the measurement time.
  var finishedInTime = 0
  var failed = 0
  /// The total size of the values that the gets in `histogram` have returned.
  var bytesRead: UInt64 = 0
  var firstProblem: String?
  /// The first denial, which ends the run.
  var denial: KVError?
  var transfers = Transfers()

  mutating func merge(_ other: LoadResult) {
    histogram.merge(other.histogram)
    finishedInTime += other.finishedInTime
    failed += other.failed
    bytesRead += other.bytesRead
    firstProblem = firstProblem ?? other.firstProblem
    denial = denial ?? other.denial
    transfers.merge(other.transfers)
  }

  func line(_ plan: Plan) -> String {
    func perSecond(_ calls: Double) -> JSON { .number((calls / plan.seconds * 10).rounded() / 10) }
    func microseconds(_ share: Double) -> JSON { .unsigned(histogram.quantile(share) / 1000) }
    let level = plan.options.consistency?.name ?? "linearizable"
    let hasRead = plan.op == .get && histogram.count > 0
    let valueSize = hasRead ? bytesRead / histogram.count : UInt64(plan.valueSize)
    let fields: KeyValuePairs<String, JSON> = [
      "system": .text("kvstore"), "op": .text(plan.op.name),
      "mode": .text(plan.apSettings == nil ? "cp" : "ap"), "level": .text(level),
      "durability": .text(plan.apSettings?.isPeriodic == true ? "periodic" : "synced"),
      "clients": .integer(Int64(plan.clients)), "conns": .integer(Int64(plan.conns)),
      "value_size": .unsigned(valueSize), "keys": .integer(Int64(plan.keys)),
      "ops": .unsigned(histogram.count), "failed": .integer(Int64(failed)),
      "ops_per_s": perSecond(Double(histogram.count)), "p50_us": microseconds(0.5),
      "p90_us": microseconds(0.9), "p99_us": microseconds(0.99), "p999_us": microseconds(0.999),
      "max_us": .unsigned(histogram.maximum / 1000),
    ]
    var members = fields.map { JSON.Member($0.key, $0.value) }
    if plan.op == .transfer { members.append(JSON.Member("transfers", transfers.json)) }
    if plan.rate != nil {
      members.append(JSON.Member("goodput_per_s", perSecond(Double(finishedInTime))))
    }
    return JSON.object(members).line
  }
}
