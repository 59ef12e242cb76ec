internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVSaga
internal import KVText
internal import KVWire

/// The `kvctl saga` commands, which run, inspect and repair sagas.
enum SagaCommands {
  static let all: [Subcommand] = [
    run, start, get, history, watch, list, validate, plan, TaskCommands.signal,
    operatorCommand("abort", "abort and compensate a saga (only before its pivot step)"),
    operatorCommand("retry", "retry the failed step or compensation of a stuck saga"),
    operatorCommand("skip", "skip the failed step or compensation of a stuck saga"),
    operatorCommand("resolve", "end a stuck saga and keep its effects so far"),
  ]

  private static let inputs = [
    Positional("FILE", "saga definition in JSON, or - for standard input"),
    Positional("NAME=VALUE", optional: true, repeats: true, "values of the saga's inputs"),
  ]
  private static let idFlag = Flag(
    "id", value: "ID", isSetting: false,
    "saga ID; generated if omitted. Running the command again with the same ID does not start a"
      + " second saga. The ID is printed on standard error before the saga is sent")

  static let run = Kvctl.command(
    "saga run", "run a saga and wait for it to end",
    examples: [
      (
        "kvctl saga run transfer.json from=alice to=bob amount=30",
        "change both accounts or neither"
      )
    ],
    positionals: inputs, flags: [idFlag],
    notes: [
      "Exits with 0 if each step took effect once, 8 if the saga was compensated, and 9 if it is"
        + " stuck or resolved, so that some effects may remain. Interrupting kvctl does not stop"
        + " the saga; check it with 'kvctl saga get ID'."
    ]
  ) { context in
    let (id, existed) = try await startSaga(context)
    do {
      return try await follow(id, existed: existed, context)
    } catch var error as KVError {
      if error.kind == .permissionDenied || error.retryAfter != nil {
        // The error's own exit code would mean that nothing was changed.
        error = KVError(
          .unknown, error.kind,
          "saga '\(id)' started, but waiting for it failed: " + error.message(forLevels: []))
      }
      showFailure(error, of: id, existed: existed, context)
      throw error
    }
  }

  static let start = Kvctl.command(
    "saga start", "start a saga and print its ID",
    examples: [
      ("kvctl saga start transfer.json from=alice to=bob amount=30", "return without waiting")
    ],
    positionals: inputs, flags: [idFlag]
  ) { context in
    let (id, existed) = try await startSaga(context)
    let json = JSON.object(["id": .text(id), "existed": .bool(existed)])
    Console.out((context.form == .json ? json.line : id.escaped) + "\n")
    return .ok
  }

  static let id = Positional("ID", "saga ID, as printed by 'kvctl saga start'")

  static let get = Kvctl.command(
    "saga get", "show the state of a saga",
    examples: [("kvctl saga get transfer-1a2b-3c4d", "show the steps and any failure reason")],
    positionals: [id]
  ) { context in
    let saga = try await find(try sagaID(context), context)
    show(saga, context)
    guard context.form != .json, !saga.isPurged else { return .ok }
    var table = Table([.elastic("STEP"), .elastic("KEY"), .elastic("STATE")])
    for step in saga.steps {
      var state = step.state.rawValue + (step.isLeftInPlace ? " (left in place)" : "")
      if step.isOutOfBounds { state += " (out of bounds)" }
      if let result: StepResult = step.reported, !result.fields.isEmpty {
        state += " " + result.json
      }
      table.add([step.name, context.cell(Bytes(step.key)), state])
    }
    Console.out(table.text())
    return .ok
  }

  static let history = Kvctl.command(
    "saga history", "show the timeline of a saga's events",
    examples: [("kvctl saga history transfer-1a2b-3c4d", "list steps, retries and compensations")],
    positionals: [id]
  ) { context in
    let saga = try await find(try sagaID(context), context)
    if saga.isPurged {
      Console.err("saga \(saga.id.escaped) \(saga.state.rawValue): \(purgeNote)")
    } else if context.form == .json {
      for line in SagaTimeline.json(saga) { Console.out(line.line + "\n") }
    } else {
      Console.out(SagaTimeline.table(saga))
    }
    return .ok
  }

  static let watch = Kvctl.command(
    "saga watch", "follow a saga until it ends or is stuck",
    examples: [("kvctl saga watch transfer-1a2b-3c4d", "print events as they happen")],
    positionals: [id],
    notes: [
      "Exits like 'kvctl saga run': with 0 if the saga completed, 8 if it was compensated, and 9 if"
        + " it is stuck or resolved."
    ]
  ) { context in
    try await follow(try sagaID(context), context)
  }

  static let list = Kvctl.command(
    "saga ls", "list sagas, newest first",
    examples: [("kvctl saga ls --stuck --resolved", "list sagas that need an operator")],
    flags: [
      Flag("stuck", isSetting: false, "list only sagas that cannot continue without an operator"),
      Flag("resolved", isSetting: false, "list only ended sagas of which some effects may remain"),
      Flag("waiting", isSetting: false, "list only sagas that wait for a task or a signal"),
      Flag("limit", value: "N", default: "1000", "list at most N sagas"),
    ],
    notes: [
      "Omits the ended sagas that were purged. A partition keeps the last 10,000 for 7 days, and"
        + " up to 10,000 older resolved ones. The nodes' logs also name the resolved sagas."
    ]
  ) { context in
    let states = [Saga.State.stuck, .resolved].filter { context.settings.isOn($0.rawValue) }
    let limit = try context.settings.integer("limit", in: 1...1_000_000) ?? 1000
    let waits: Bool = context.settings.isOn("waiting")
    var sagas: [Saga] = []
    var left = 0
    // The cluster may hold far more than `limit` sagas. Keep only the newest ones in memory while
    // scanning.
    _ = try await context.client.sagas(options: context.baseOptions) { saga in
      guard states.isEmpty && !waits || states.contains(saga.state) || waits && saga.waiting != nil
      else { return false }
      sagas.append(saga)
      if sagas.count >= 2 * limit {
        sagas.sort { $0.startedMilliseconds > $1.startedMilliseconds }
        left += sagas.count - limit
        sagas.removeLast(sagas.count - limit)
      }
      return false
    }
    sagas.sort { $0.startedMilliseconds > $1.startedMilliseconds }
    left += max(0, sagas.count - limit)
    sagas = Array(sagas.prefix(limit))
    if left > 0 {
      Console.err("\(Measure.counted(left, "older saga")) not shown; raise --limit to see all")
    }
    if context.form == .json {
      for saga in sagas { Console.out(saga.json().line + "\n") }
      return .ok
    }
    var table = Table([.elastic("ID"), .left("STATE"), .right("STEPS"), .elastic("REASON")])
    for saga in sagas {
      let done = saga.steps.count { $0.state == .done }
      table.add([saga.id, saga.state.rawValue, "\(done)/\(saga.steps.count)", details(saga) ?? ""])
    }
    Console.out(table.text())
    return .ok
  }

  static let validate = Kvctl.command(
    "saga validate", "check a saga definition for errors",
    examples: [("kvctl saga validate transfer.json", "check the file; needs no cluster")],
    positionals: [Positional("FILE", "saga definition in JSON, or - for standard input")]
  ) { context in
    let text = try Console.readText(context.positional(0) ?? "-")
    do throws(SagaProblem) {
      let saga = try SagaDefinition(parsing: Array(text.utf8))
      let warning: String? = try saga.validate()
      Console.out("OK: '\(saga.name.escaped)' has \(saga.steps.count) steps\n")
      if let warning {
        Console.reportError("kvctl", "warning: \(warning.escaped)")
      }
      Console.err("Run 'kvctl saga plan' to check that the keyspaces exist and support the steps.")
      return .ok
    } catch {
      throw UsageError("\(error)")
    }
  }

  static let plan = Kvctl.command(
    "saga plan", "preview a saga's steps and their compensations",
    examples: [("kvctl saga plan transfer.json from=alice to=bob amount=30", "changes nothing")],
    positionals: inputs
  ) { context in
    let (text, inputs) = try definition(context)
    let options = context.baseOptions
    let plan = try await context.client.sagaPlan(text, inputs: inputs, options: options)
    let map = try await context.client.map(try context.options()).map
    var table = Table([
      .elastic("STEP"), .left("ACTION"), .elastic("KEYSPACE"), .elastic("KEY"), .right("PARTITION"),
      .left("LOCK"), .left("COMPENSATION"),
    ])
    for (at, step) in plan.steps.enumerated() {
      let keyspace = map.keyspaces.first { $0.id == step.keyspace }
      let partition =
        step.outside == nil ? keyspace?.partition(of: step.key, partitions: map.partitions) : nil
      table.add([
        step.name, actionText(step), keyspace?.name ?? "",
        step.outside == nil ? context.cell(step.key) : "",
        partition.map { "\($0.rawValue)" } ?? "",
        step.takesLock ? "yes" : "no",
        compensationText(step, isAfterRelease: plan.steps.isUndoneAfterRelease(at)),
      ])
    }
    Console.out(table.text())
    return .ok
  }

  private static func actionText(_ step: SagaOperation) -> String {
    if let outside: OutsideStep = step.outside {
      return outside.queue.map { "task in \($0)" } ?? "signal"
    }
    var text = step.isCheck ? "check" : step.mutation.name
    switch step.condition {
    case .ifPresent: text += " if present"
    case .ifAbsent: text += " if absent"
    case .ifVersion(let version): text += " if version \(version.rawValue)"
    case .always, .ifValue: break
    }
    if step.timeToLiveMilliseconds != 0 { text += ", ttl \(step.timeToLiveMilliseconds) ms" }
    return text
  }

  private static func compensationText(_ step: SagaOperation, isAfterRelease: Bool) -> String {
    if let outside: OutsideStep = step.outside {
      return outside.undoQueue.map { "task in \($0)" } ?? "none"
    }
    return switch (step.role, step.compensation) {
    case _ where step.isCheck: "none"
    case (.pivot, _): "none"
    case (.retriable, _): "none"
    case (_, .mutation(let mutation)): "custom \(mutation.name)"
    case (_, .inverse):
      if case .add = step.mutation {
        "inverse add"
      } else {
        isAfterRelease ? "reverse if unchanged" : "restore value"
      }
    }
  }

  private static func operatorCommand(_ name: String, _ summary: String) -> Subcommand {
    Kvctl.command(
      "saga \(name)", summary,
      examples: [("kvctl saga \(name) transfer-1a2b-3c4d", "find IDs with 'kvctl saga ls'")],
      positionals: [id]
    ) { context in
      let id = try sagaID(context)
      let options = context.baseOptions
      do throws(KVError) {
        switch name {
        case "abort": try await context.client.abortSaga(id, options: options)
        case "retry": try await context.client.retrySaga(id, options: options)
        case "skip": try await context.client.skipSagaStep(id, options: options)
        default: try await context.client.resolveSaga(id, options: options)
        }
      } catch let refusal {
        guard refusal.kind == .aborted else { throw refusal }
        // A saga that has ended gets the same refusal as one that does not exist.
        do { _ = try await find(id, context) } catch let error as KVError {
          if error.kind == .notFound { throw error }
        }
        throw refusal
      }
      Console.out("OK\n")
      return .ok
    }
  }

  // MARK: Shared helpers

  static func sagaID(_ context: Context) throws -> String {
    try validated(context.positional(0) ?? "")
  }

  private static func validated(_ id: String) throws -> String {
    guard (1...Limits.sagaIDBytes).contains(id.utf8.count) else {
      throw UsageError(
        "invalid saga ID: it has \(id.utf8.count) bytes, but must have 1 to \(Limits.sagaIDBytes)")
    }
    return id
  }

  private static func definition(
    _ context: Context
  ) throws(UsageError) -> (text: String, inputs: [String: String]) {
    var inputs: [String: String] = [:]
    for word in context.settings.positionals.dropFirst() {
      guard let (name, value) = RawText.assignment(word) else {
        throw UsageError("invalid input '\(word)': expected NAME=VALUE")
      }
      guard inputs.updateValue(value, forKey: name) == nil else {
        throw UsageError("repeated input '\(name)': give each input once")
      }
    }
    return (try Console.readText(context.positional(0) ?? "-"), inputs)
  }

  /// Prints the ID before the request is sent, because the saga may start even if kvctl gets no
  /// response or is interrupted.
  private static func startSaga(_ context: Context) async throws -> (String, existed: Bool) {
    let (text, inputs) = try definition(context)
    let chosen = try context.settings.text("id").map(validated)
    var last: SagaSubmission?
    do throws(KVError) {
      let id = try await context.client.startSaga(
        text, inputs: inputs, id: chosen, options: context.baseOptions
      ) { submission in
        defer { last = submission }
        guard submission.id != last?.id else { return }
        if last != nil { Console.err("the cluster refused that ID; retrying with a new one") }
        Console.err("saga \(submission.id.escaped)")
      }
      let existed = last?.existed == true
      if existed { Console.err("saga \(id.escaped) already existed; no second saga was started") }
      return (id, existed)
    } catch {
      if let last { showFailure(error, of: last.id, existed: last.existed, context) }
      throw error
    }
  }

  private static func showFailure(
    _ error: KVError, of id: String, existed: Bool?, _ context: Context
  ) {
    if context.form == .json {
      // Scripts take the field `id` as a sign of success.
      var members: [JSON.Member] = [.init("saga_id", .text(id))]
      if let existed { members.append(.init("saga_existed", .bool(existed))) }
      members.append(.init("error", .text(error.message)))
      Console.out(JSON.object(members).line + "\n")
    }
    guard error.outcome == .unknown else { return }
    let check = Shell.command("kvctl saga get", [id])
    Console.err(
      "Check the saga with '\(check)', or repeat the command with \(Shell.flag("id", id))")
  }

  /// Prints the saga's events as they occur, unless the output format is JSON. When the saga ends
  /// or is stuck, prints its state.
  private static func follow(_ id: String, existed: Bool? = nil, _ context: Context) async throws
    -> ExitCode
  {
    var timeline = SagaTimeline()
    var last: Saga?
    let options = context.baseOptions
    for try await saga in context.client.progress(ofSaga: id, options: options) {
      if context.form != .json {
        for line in timeline.newLines(in: saga) { Console.err("  \(line.escaped)") }
      }
      last = saga
    }
    guard let last else { return .other }
    show(last, existed: existed, context)
    return exitCode(last)
  }

  private static func find(_ id: String, _ context: Context) async throws -> Saga {
    let saga = try await context.client.saga(id, options: context.baseOptions)
    guard let saga else {
      throw KVError(.rejected, .notFound, "saga '\(id)' does not exist or is no longer retained")
    }
    return saga
  }

  private static func exitCode(_ saga: Saga) -> ExitCode {
    switch saga.state {
    case .completed: .ok
    // A resolved saga also needs an operator, because it may have left partial effects.
    case .stuck, .resolved: .stuck
    case .running, .compensating, .ending, .compensated: .compensated
    }
  }

  private static let purgeNote: String = "its steps and events are no longer retained"

  /// The saga's reason, followed by the steps whose compensations need attention.
  private static func details(_ saga: Saga) -> String? {
    if saga.isPurged { return purgeNote }
    func list(_ label: String, _ isMarked: (Saga.Step) -> Bool) -> String? {
      let names = saga.steps.filter(isMarked).map { "'\($0.name)'" }
      return names.isEmpty ? nil : "\(label): \(names.joined(separator: ", "))"
    }
    let parts = [
      saga.reason, saga.waiting.map(SagaTimeline.describe),
      list("left in place because of later writes", \.isLeftInPlace),
      list("out of bounds after compensation", \.isOutOfBounds),
    ].compactMap(\.self)
    return parts.isEmpty ? nil : parts.joined(separator: "; ")
  }

  private static func show(_ saga: Saga, existed: Bool? = nil, _ context: Context) {
    if context.form == .json { return Console.out(saga.json(existed: existed).line + "\n") }
    let reason = details(saga).map { ": \($0)" } ?? ""
    let line = "\(saga.id) \(saga.state.rawValue)\(reason)"
    let lines = TextLayout.wrapped(line.escaped, width: Console.outputWidth)
    Console.out(lines.joined(separator: "\n") + "\n")
    guard saga.state == .stuck else { return }
    func command(_ name: String) -> String { Shell.command(name, [saga.id]) }
    Console.err("The saga needs an operator. Run one of:")
    Console.err("  \(command("kvctl saga retry"))    retry after fixing the cause")
    Console.err("  \(command("kvctl saga skip"))     skip the failed step or compensation")
    Console.err("  \(command("kvctl saga resolve"))  end the saga and keep its effects")
  }
}
