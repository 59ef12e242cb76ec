internal import KVBase
internal import KVClient
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVSaga
internal import KVText
internal import KVWire

/// The `kvctl task` commands and `kvctl saga signal`, which serve the steps that sagas wait for.
enum TaskCommands {
  private typealias Report = OutsideRequest.Report

  static let all: [Subcommand] = [
    work, list, claim, report("renew", "extend a claim by its time to live", nil) { _ in .renew },
    report("complete", "report that a task took effect", resultFlag, result),
    report("fail", "report that a task had no effect, which rolls its saga back", reasonFlag) {
      .fail($0.settings.text("reason") ?? "")
    },
    report("retry", "report that a task's effect is unknown, to get it again", reasonFlag) {
      .retry($0.settings.text("reason") ?? "")
    },
  ]

  private static let queue = Positional("QUEUE", "name of the queue, as in the saga's definition")
  private static let timeToLiveFlag = Flag(
    "ttl", value: "TIME", default: "30s", isSetting: false,
    "time from a claim or its renewal until another worker can get the task")
  private static let resultFlag = Flag(
    "result", value: "JSON", isSetting: false, "the result, a JSON object of at most 8 KiB")
  private static let reasonFlag = Flag(
    "reason", value: "TEXT", isSetting: false, "the reason, which 'kvctl saga get' shows")

  private static func timeToLive(_ context: Context) throws -> Duration {
    try context.settings.duration("ttl", atLeast: .milliseconds(100), atMost: .seconds(3600))
      ?? .seconds(30)
  }

  @Sendable private static func result(_ context: Context) throws -> Report {
    try .complete(json: RawText.bytes(context.settings.text("result") ?? ""))
  }

  private static let work = Kvctl.command(
    "task work", "run a command for each task of a queue",
    examples: [
      ("kvctl task work charges --parallel 8 -- ./charge.sh", "run up to 8 tasks at a time")
    ],
    positionals: [
      queue, Positional("COMMAND", repeats: true, "command and its arguments, after --"),
    ],
    flags: [
      Flag("parallel", value: "N", default: "1", isSetting: false, "number of commands at a time"),
      timeToLiveFlag, Kvctl.keyspaceFlag,
    ],
    notes: [
      "The command gets the task as JSON on standard input, and its idempotency key in KV_TASK_KEY."
        + " A compensation also gets the key to cancel in KV_TASK_UNDOES. A task can run more than"
        + " once.",
      "Exit code 0 completes the task, with a JSON object on standard output as its result. Exit"
        + " code 100 means that the task had no effect, and fails it. Any other end retries it. The"
        + " last line of standard output is then the reason. Write logs to standard error.",
      "kvctl renews the claim. If the claim is lost or kvctl is interrupted, the command's process"
        + " group gets SIGTERM, and SIGKILL after 5 s. If kvctl is killed, the command keeps"
        + " running.",
    ]
  ) { context in
    let words: [String] = Array(context.settings.positionals.dropFirst())
    let parallel: Int =
      try context.settings.integer("parallel", in: 1...TaskWorker.maximumParallel) ?? 1
    let name: String = context.positional(0) ?? ""
    let time: Duration = try timeToLive(context)
    let (failures, failure) = AsyncStream.makeStream(of: TaskProcess.StartError.self)
    var worker = TaskWorker(context.client, queue: name, timeToLive: time, context.keyspaceOptions)
    {
      do {
        return try await TaskProcess.run(words, on: $0)
      } catch let error as TaskProcess.StartError {
        failure.yield(error)
        throw error
      }
    }
    let lastProblem = Locked<String?>(nil)
    worker.observer = { show($0, after: lastProblem, context) }
    try await Signals.runUntilInterrupted { [worker] in
      try await withThrowingTaskGroup { group in
        group.addTask { try await worker.run(parallel: parallel) }
        group.addTask { for await error in failures { throw UsageError(error.description) } }
        defer { group.cancelAll() }
        try await group.next()
      }
    }
    return .ok
  }

  private static func show(
    _ event: TaskWorker.Event, after last: Locked<String?>, _ context: Context
  ) {
    switch event {
    case .cannotClaim(let error):
      guard last.withLock({ exchange(&$0, with: error.message) }) != error.message else { return }
      Console.reportError("kvctl", "warning: cannot claim a task, and will retry: \(error.message)")
    case .reported(let task, let report, let error):
      last.withLock { $0 = nil }
      let (outcome, reason): (String, String?) =
        switch report {
        case _ where error != nil: ("refused", error?.message)
        case .fail(let reason): ("failed", reason.string)
        case .retry(let reason): ("retried", reason.string)
        case .complete, .renew: ("completed", nil)
        }
      let json: JSON = .object([
        "key": .text(task.key), "attempt": .integer(Int64(task.attempt)), "outcome": .text(outcome),
        "reason": reason.map(JSON.text) ?? .null,
      ])
      let line: String = "\(task.key) \(outcome)" + (reason.map { ": \($0)" } ?? "")
      Console.out((context.form == .json ? json.line : line.escaped) + "\n")
    }
  }

  private static let claim = Kvctl.command(
    "task claim", "claim one task and print it as JSON",
    examples: [("kvctl task claim charges --wait 30s", "wait up to 30 s for a task")],
    positionals: [queue],
    flags: [
      Flag("wait", value: "TIME", default: "0", isSetting: false, "how long to wait for a task"),
      timeToLiveFlag, Kvctl.keyspaceFlag,
    ], notes: ["Exits with 3 if no task was available."]
  ) { context in
    let name: String = context.positional(0) ?? ""
    let task: SagaTask? = try await context.client.claimTask(
      on: name, wait: try context.settings.duration("wait", allowsZero: true) ?? .zero,
      timeToLive: try timeToLive(context), options: context.keyspaceOptions)
    guard let task else {
      throw KVError(.rejected, .notFound, "no task is available in the queue '\(name)'")
    }
    Console.out(task.json.line + "\n")
    return .ok
  }

  private static func report(
    _ name: String, _ summary: String, _ flag: Flag?,
    _ make: @escaping @Sendable (Context) throws -> Report
  ) -> Subcommand {
    Kvctl.command(
      "task \(name)", summary,
      examples: [("kvctl task \(name) \"$token\"", "use the token of 'kvctl task claim'")],
      positionals: [Positional("TOKEN", "the field 'token' of the claimed task")],
      flags: flag.map { [$0] } ?? [],
      notes: ["Exits with 4 if the task was cancelled or the claim is lost. It is safe to repeat."]
    ) { context in
      let token: String = context.positional(0) ?? ""
      try await context.client.report(try make(context), on: token, context.baseOptions)
      Console.out("OK\n")
      return .ok
    }
  }

  private static let list = Kvctl.command(
    "task ls", "list the queues and signals that sagas wait for",
    examples: [("kvctl task ls", "show the queues of all keyspaces")],
    flags: [
      Flag("keyspace", short: "k", value: "NAME", isSetting: false, "list only this keyspace")
    ],
    notes: [
      "SAGAS includes the tasks that are claimed. OLDEST is the longest wait for a claim or a"
        + " signal. A worker polls only while it has room for a task. The command needs the role"
        + " monitor or admin. 'kvctl saga ls --waiting' lists the sagas themselves."
    ]
  ) { context in
    let status: ClusterStatus = try await Administration(context).status()
    let keyspace: String? = context.settings.text("keyspace")
    if let keyspace, !status.view.map.keyspaces.contains(where: { $0.name == keyspace }) {
      throw KVError(.rejected, .notFound, "keyspace '\(keyspace)' does not exist")
    }
    for row in status.rows where row.report == nil {
      if row.isDenied { throw KVError(.rejected, .permissionDenied, row.problem) }
      Console.reportError(
        "kvctl", "warning: the list may lack sagas of \(row.node.node): \(row.problem)")
    }
    let waiting = WaitingSagas(status, in: keyspace)
    Console.out(
      context.form == .json ? waiting.json.map { $0.line + "\n" }.joined() : waiting.table)
    return .ok
  }

  static let signal = Kvctl.command(
    "saga signal", "complete or fail a saga's signal step",
    examples: [
      (#"kvctl saga signal order-17 approve --result '{"by":"ann"}'"#, "let the saga continue"),
      ("kvctl saga signal order-17 approve --fail --reason fraud", "roll it back"),
    ],
    positionals: [SagaCommands.id, Positional("STEP", "name of the signal's step")],
    flags: [
      resultFlag, Flag("fail", isSetting: false, "fail the step"), reasonFlag, Kvctl.keyspaceFlag,
    ],
    notes: [
      "A signal that arrives before its step is kept. Repeating a signal succeeds, but a different"
        + " or late one exits with 4.",
      "Without --keyspace, kvctl finds the step's keyspace itself if you may read the saga.",
    ]
  ) { context in
    let fails: Bool = context.settings.isOn("fail")
    guard !context.settings.has(fails ? "result" : "reason") else {
      throw UsageError("use either --result, or --fail with an optional --reason")
    }
    let report: Report = fails ? .fail(context.settings.text("reason") ?? "") : try result(context)
    let id: String = try SagaCommands.sagaID(context)
    let step: String = context.positional(1) ?? ""
    var options: Options = context.keyspaceOptions
    do throws(KVError) {
      try await context.client.signal(report, to: id, step: step, options)
    } catch {
      // The lookup comes second, because a sender may lack the permission to read the saga.
      guard !context.settings.isExplicit("keyspace"),
        [.notFound, .permissionDenied].contains(error.kind),
        let own: String = await context.client.keyspace(ofSignal: step, in: id, options),
        own != options.keyspace
      else { throw error }
      options.keyspace = own
      try await context.client.signal(report, to: id, step: step, options)
    }
    Console.out("OK\n")
    return .ok
  }
}
