internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVHTTP
internal import KVJSONForms
internal import KVSaga
internal import KVWire

/// Starts, reads and repairs sagas.
enum SagaRoutes {
  static let all = [
    start, list, get,
    command("abort", "Abort and compensate a saga") { try await $0.abortSaga($1, options: $2) },
    command("retry", "Retry the step of a stuck saga") { try await $0.retrySaga($1, options: $2) },
    command("skip", "Skip the step of a stuck saga") { try await $0.skipSagaStep($1, options: $2) },
    command("resolve", "End a stuck saga as it is") { try await $0.resolveSaga($1, options: $2) },
  ]

  static let id = Parameter("id", in: .path, .key, "The saga's ID.")
  private static let stuck = Parameter("stuck", .boolean, "Returns only the page's stuck sagas.")
  private static let resolved = Parameter(
    "resolved", .boolean, "Returns only the page's resolved sagas, or with `stuck` both kinds.")

  private static let waiting = Parameter(
    "waiting", .boolean,
    "Returns only the page's waiting sagas, or also those of the other filters.")

  private static let start = Route(
    "POST", "/v1/sagas", name: "startSaga", "Start a saga", [.wait, .idempotencyKey],
    body: .json(.named("SagaStart"), limit: APILimits.sagaBytes),
    replies: [
      .init(
        summary: """
          The saga has ended or is stuck within the wait. Check its state, because a compensated \
          or resolved saga is not an error. If the user may not read the saga, a start with a wait \
          gives status 504 with the code permission_denied, and repeating it does not help.
          """,
        schema: .named("Saga")),
      .init(status: 202, summary: "The saga has started.", schema: .named("SagaID")),
    ]
  ) { call in
    let wait = try call.wait()
    let options = try call.options()
    let (id, existed) = try await ParserExecutor.run(bodyBytes: call.body.count) {
      try await begin(call, options)
    }
    let pending = HTTPResponse(
      status: 202, json: .object(["id": .text(id), "existed": .bool(existed)]))
    guard wait > .zero else { return pending }
    return try await call.frontEnd.untilStop {
      do {
        let saga: Saga? = try await end(of: id, within: wait, call.client, options)
        return saga.map { HTTPResponse(json: $0.json(existed: existed)) } ?? pending
      } catch let error as KVError {
        let message: String = "saga '\(id)' started, but waiting for it failed: " + error.message
        var problem = Problem(KVError(.unknown, error.kind, message))
        problem.saga = SagaSubmission(id: id, existed: existed)
        throw problem
      }
    }
  }

  private static func begin(_ call: Call, _ options: Options) async throws -> (
    String, existed: Bool
  ) {
    try Task.checkCancellation()
    let fields = try JSONBody.fields(
      JSONBody.tree(call.body), ["definition", "inputs"])
    guard let definition = try LocatedJSON(parsing: call.body)["definition"],
      case .object(let members) = fields["inputs"] ?? .object([JSON.Member]())
    else { throw Problem.invalid("expected the objects definition and, optionally, inputs") }
    var inputs: [String: String] = [:]
    for member in members {
      guard inputs[member.name] == nil else {
        throw Problem.invalid("repeated input '\(member.name)': give each input once")
      }
      switch member.value {
      case .text(let text): inputs[member.name] = text
      case .integer(let number): inputs[member.name] = String(number)
      default: throw Problem.invalid("inputs.\(member.name): expected a string or an integer")
      }
    }
    let text = definition.compact
    var submission: SagaSubmission?
    do {
      let id = try await call.client.startSaga(
        text, inputs: inputs, id: try sagaID(.idempotencyKey, call), options: options
      ) { submission = $0 }
      return (id, submission?.existed == true)
    } catch {
      var problem = Problem(error)
      problem.saga = submission
      throw problem
    }
  }

  /// Returns `nil` if the saga is still running, or cannot be read now. Throws only if the user may
  /// not read it, because no further wait would then succeed.
  private static func end(
    of id: String, within wait: Duration, _ client: Client, _ options: Options
  ) async throws -> Saga? {
    try await withThrowingTaskGroup(of: Saga?.self) { group in
      group.addTask {
        do throws(KVError) {
          for try await saga in client.progress(ofSaga: id, options: options) {
            if saga.state.isEnd || saga.state == .stuck { return saga }
          }
        } catch {
          if error.kind == .permissionDenied { throw error }
        }
        return nil
      }
      group.addTask {
        try? await Task.sleep(for: wait)
        return nil
      }
      defer { group.cancelAll() }
      return try await group.next() ?? nil
    }
  }

  private static let list = Route(
    "GET", "/v1/sagas", name: "listSagas", "Read one page of the sagas",
    [.limit, .pageToken, stuck, resolved, waiting],
    replies: [.init(summary: "The sagas in the order of their IDs.", schema: .named("SagaPage"))],
    isScan: true
  ) { call in
    var options = try call.callOptions()
    options.keyspace = KeyspaceDescriptor.sagas.name
    var states: [Saga.State] = []
    if try call.arguments.flag(stuck) { states.append(.stuck) }
    if try call.arguments.flag(resolved) { states.append(.resolved) }
    let waits: Bool = try call.arguments.flag(waiting)
    let outcome = await call.client.perform(.scan(try call.page(of: try call.range())), options)
    guard case .page(let page) = outcome else { throw KVError(outcome) }
    let sagas = try page.records.map { try Client.saga($0.record) }
      .filter {
        states.isEmpty && !waits || states.contains($0.state) || waits && $0.waiting != nil
      }
    let next = page.next.map { JSON.text($0.hexadecimal) } ?? .null
    return HTTPResponse(json: .object(["sagas": .array(sagas.map { $0.json() }), "next": next]))
  }

  private static let get = Route(
    "GET", "/v1/sagas/{id}", name: "getSaga", "Read a saga", [id],
    replies: [.init(summary: "The saga's current state.", schema: .named("Saga"))]
  ) { call in
    let id = try sagaID(id, call) ?? ""
    guard let saga = try await call.client.saga(id, options: try call.options()) else {
      throw Problem(.notFound, "saga '\(id)' does not exist or is no longer retained")
    }
    return HTTPResponse(json: saga.json())
  }

  private static func command(
    _ name: String, _ summary: String,
    _ send: @escaping @Sendable (Client, String, Options) async throws -> Void
  ) -> Route {
    Route(
      "POST", "/v1/sagas/{id}/\(name)", name: "\(name)Saga", summary, [id],
      replies: [.init(summary: "The saga has accepted the command.", schema: .named("SagaID"))]
    ) { call in
      let id = try sagaID(id, call) ?? ""
      try await send(call.client, id, try call.options())
      return HTTPResponse(json: .object(["id": .text(id)]))
    }
  }

  static func sagaID(_ parameter: Parameter, _ call: Call) throws(Problem) -> String? {
    try call.arguments.value(parameter, expected: "1 to \(Limits.sagaIDBytes) bytes of text") {
      (1...Limits.sagaIDBytes).contains($0.utf8.count) ? $0 : nil
    }
  }
}

extension JSON {
  func adding(_ warnings: [String]) -> JSON {
    guard !warnings.isEmpty, case .object(let members) = self else { return self }
    return .object(members + [Member("warnings", .array(warnings.map { .text($0) }))])
  }
}
