internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVHTTP
internal import KVJSONForms
internal import KVLeaderless
internal import KVWire

/// Reads and writes of a single key.
enum RecordRoutes {
  static let all = [get, put, delete, add, append]

  static let ifMatch = Parameter(
    "If-Match", in: .header,
    """
    The record must have this ETag, or with '*' must exist. A write accepts only one ETag, and \
    needs a cp keyspace for any condition.
    """)
  static let ifNoneMatch = Parameter(
    "If-None-Match", in: .header,
    "With '*', the record must not exist. A read also accepts a list of ETags.")
  private static let context = Parameter(
    "KV-Context", in: .header,
    """
    The causal context of a read, if the keyspace keeps siblings. Every read returns it, even with \
    status 404. A write with it replaces the values of that read, and a delete requires it.
    """)
  private static let entityTag = Parameter(
    "ETag", in: .header, "In a cp keyspace, the record's version in quotes.")
  private static let lease = Parameter("lease", "The lease with which the record ends.")
  private static let withTimeToLive = Parameter(
    "with_ttl", .boolean, "Adds the header KV-TTL-Ms or KV-Leased if the record expires.")
  private static let remainingTime = Parameter(
    "KV-TTL-Ms", in: .header, .integer(), "With with_ttl, the milliseconds until the expiry.")
  private static let leased = Parameter(
    "KV-Leased", in: .header, .boolean, "With with_ttl, true if the record ends with a lease.")
  private static let delta = Parameter(
    "delta", .integer(),
    """
    The amount to add: 1 by default. A sum outside the bounds gives status 409. The parameter ttl \
    applies only if the record does not expire yet. A counter in an ap keyspace takes no bounds, \
    ttl or Idempotency-Key.
    """)
  private static let minimum = Parameter("minimum", .integer(), "The lowest permitted sum.")
  private static let maximum = Parameter("maximum", .integer(), "The highest permitted sum.")

  private static let path = "/v1/kv/{keyspace}/{key}"
  private static let writes: [Parameter] = [.keyspace, .key, .writeLevel, .session, .fence]
  private static let written = Route.Reply(
    summary: "The write took effect.", schema: .named("Written"), headers: [entityTag, .session])

  private static let get = Route(
    "GET", path, name: "get", "Read a record",
    [.keyspace, .key, .revision, withTimeToLive, ifMatch, ifNoneMatch] + Parameter.reads,
    replies: [
      .init(
        summary: "The value.", type: "application/octet-stream",
        headers: [entityTag, context, .session, remainingTime, leased, HistoryRoutes.header]),
      .init(
        status: 300, summary: "The key has several siblings.", schema: .named("Record"),
        headers: [context, .session]),
      .init(status: 304, summary: "The record is unchanged.", type: nil, headers: [entityTag]),
    ]
  ) { call in
    if let revision = try call.revision() {
      guard try !call.arguments.flag(withTimeToLive), call.arguments.bytes(ifMatch) == nil,
        call.arguments.bytes(ifNoneMatch) == nil
      else { throw Problem.invalid("revision cannot be used with with_ttl or a condition") }
      return try await HistoryRoutes.get(call, at: revision)
    }
    let options = try call.callOptions()
    let (outcome, lifetime) = try await read(call, options)
    var headers = call.sessionHeaders(after: outcome, options)
    let (value, version): (Bytes?, LogIndex?)
    switch outcome {
    case .record(let record, _):
      value = record?.value
      version = record?.version
    case .values(let found, _):
      if !found.context.isEmpty {
        headers.append((context.name, Encodings.base64(found.context.array)))
      }
      guard found.values.count < 2 else {
        return HTTPResponse(status: 300, headers: headers, json: ListRoutes.json(call.key, found))
      }
      value = found.values.first.map { $0.value ?? Bytes() }
      version = nil
    default: throw KVError(outcome)
    }
    guard let value else {
      var problem = Problem(.keyNotFound, "the key does not exist")
      problem.headers = headers
      throw problem
    }
    return try respond(value, version, headers + lifetime, call.arguments)
  }

  /// Returns the outcome of a get, and the headers of `with_ttl`. In a cp keyspace, those need a
  /// transaction, because the reply to a get has no deadline.
  private static func read(_ call: Call, _ options: CallOptions) async throws -> (Outcome, Headers)
  {
    guard try call.arguments.flag(withTimeToLive) else {
      return (await call.client.perform(.get(key: call.key), options), [])
    }
    let (time, found) = try await call.client.timeToLive(of: call.key, options)
    var outcome = found
    if case .applied(.transaction(let result), let receipt) = outcome,
      case .record(let record)? = result.results?.first
    {
      outcome = .record(record, receipt)
    }
    switch time {
    case .remaining(let rest)?:
      return (outcome, [(remainingTime.name, "\(TimeAmount(rest).milliseconds)")])
    case .leased?: return (outcome, [(leased.name, "true")])
    case .permanent?, nil: return (outcome, [])
    }
  }

  /// Evaluates the conditions of a read in the order of RFC 9110, section 13.2.2.
  private static func respond(
    _ value: Bytes, _ version: LogIndex?, _ headers: Headers, _ arguments: Arguments
  ) throws(Problem) -> HTTPResponse {
    let own = version.map(tag)
    func matches(_ list: String, isWeak: Bool) -> Bool {
      list.split { $0 == "," || $0 == " " }.contains {
        $0 == "*" || String(isWeak && $0.hasPrefix("W/") ? $0.dropFirst(2) : $0) == own
      }
    }
    if let list = try arguments.text(ifMatch), !matches(list, isWeak: false) {
      var problem = Problem(.conditionFailed, "condition failed: the record has another version")
      problem.currentVersion = version?.rawValue
      throw problem
    }
    var headers = headers + BrowserGuard.headers
    if let own { headers.append((entityTag.name, own)) }
    if let list = try arguments.text(ifNoneMatch), matches(list, isWeak: true) {
      return HTTPResponse(status: 304, type: nil, headers: headers, body: [])
    }
    return HTTPResponse(type: "application/octet-stream", headers: headers, body: value.array)
  }

  private static let put = Route(
    "PUT", path, name: "put", "Write a record",
    writes + [.timeToLive, lease, ifMatch, ifNoneMatch, context], body: .value, replies: [written]
  ) { call in
    try await write(.put(value: Bytes(call.body), condition: try condition(call.arguments)), call)
  }

  private static let delete = Route(
    "DELETE", path, name: "delete", "Delete a record", writes + [ifMatch, ifNoneMatch, context],
    replies: [written]
  ) { call in
    try await write(.delete(condition: try condition(call.arguments)), call)
  }

  private static let add = Route(
    "POST", "/v1/counters/{keyspace}/{key}", name: "add", "Add to a counter",
    writes + [delta, minimum, maximum, .timeToLive, Idempotency.header], replies: [written]
  ) { call in
    let lowest = try call.arguments.integer(minimum) ?? .min
    let highest = try call.arguments.integer(maximum, in: lowest...Int64.max) ?? .max
    let amount = try call.arguments.integer(delta) ?? 1
    return try await write(.add(delta: amount, minimum: lowest, maximum: highest), call)
  }

  private static let append = Route(
    "POST", "/v1/append/{keyspace}/{key}", name: "append", "Append to a value",
    writes + [Idempotency.header], body: .value, replies: [written]
  ) { call in
    try await write(.append(suffix: Bytes(call.body)), call)
  }

  private static func tag(_ version: LogIndex) -> String { "\"\(version.rawValue)\"" }

  static func condition(_ arguments: Arguments) throws(Problem) -> KVCommand.Condition {
    let absence: KVCommand.Condition? = try arguments.value(ifNoneMatch, expected: "*") {
      $0 == "*" ? .ifAbsent : nil
    }
    let match: KVCommand.Condition? = try arguments.value(
      ifMatch, expected: "* or one ETag with its quotes, such as \"7\""
    ) { text in
      if text == "*" { return .ifPresent }
      let version = LogIndex(UInt64(text.dropFirst().dropLast()) ?? 0)
      return version > .zero && tag(version) == text ? .ifVersion(version) : nil
    }
    guard absence == nil || match == nil else {
      throw .invalid("If-Match cannot be used with If-None-Match")
    }
    return absence ?? match ?? .always
  }

  private static func write(_ mutation: KeyMutation, _ call: Call) async throws -> HTTPResponse {
    var options = try call.callOptions()
    options.timeToLive = try call.timeToLive()
    options.context = try call.arguments.base64(context)
    let outcome = try await perform(mutation, call, options)
    var headers = call.sessionHeaders(after: outcome, options)
    var members = Call.form.members("key", call.key)
    switch outcome {
    case .stored(let receipt):
      if let result: Int64 = receipt.result {
        let isSum: Bool = mutation.kind == .add
        members.append(
          isSum ? .init("value", .integer(result)) : .init("existed", .bool(result != 0)))
      }
      members.append(.init("version", .text("\(receipt.version)")))
      members += JSONForm.members(isHeld: outcome.isHeld)
    case .applied(let result, _):
      guard case .effective(let version) = result.conclusion else { throw KVError(outcome) }
      switch result {
      case .deleted(let existed, _): members.append(.init("existed", .bool(existed)))
      case .added(let sum, _): members.append(.init("value", .integer(sum)))
      case .appended(let length, _): members.append(.init("length", .integer(Int64(length))))
      default: break
      }
      members.append(.init("version", .unsigned(version.rawValue)))
      if case .delete = mutation { break }
      headers.append((entityTag.name, tag(version)))
    default: throw KVError(outcome)
    }
    return HTTPResponse(headers: headers, json: .object(members))
  }

  /// A write with a lease, a fence or an idempotency key is a transaction. Its outcome is that of
  /// the write alone.
  private static func perform(
    _ mutation: KeyMutation, _ call: Call, _ options: CallOptions
  ) async throws -> Outcome {
    let lease = try call.lease(lease)
    let fence = try call.fence()
    let id = try Idempotency.key(of: call, route: "\(mutation.kind.rawValue)")
    guard lease != nil || fence != nil || id != nil else {
      return await call.client.perform(.mutate(key: call.key, mutation), options)
    }
    var options = options
    var lifetime = lease.map { Lifetime.lease($0.core) } ?? .standard
    if let time = options.timeToLive.take()?.milliseconds {
      guard lease == nil else { throw Problem.invalid("lease cannot be used with ttl") }
      lifetime = .timeToLive(milliseconds: time)
      if case .add = mutation { lifetime = .timeToLiveIfNone(milliseconds: time) }
    }
    let outcome: Outcome = try await call.client.performGuarded(
      mutation, key: call.key, lifetime: lifetime, fence: fence, idempotencyKey: id,
      options: options)
    if id != nil, case .rejected(let failure) = outcome, failure.reason == .wrongMode,
      try await call.client.map(call.options().core()).map.keyspace(named: options.keyspace)?.mode
        == .ap
    {
      throw Problem.invalid(
        "an ap keyspace does not support Idempotency-Key, because it cannot recognize a repeated"
          + " request; omit the header and never repeat an unknown outcome, or use a cp keyspace")
    }
    return outcome
  }
}
