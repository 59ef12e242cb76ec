internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVFrontEnd
internal import KVJSONForms
internal import KVText
internal import KVWire

/// An admitted request, with the client that has its caller's rights.
struct Call: Sendable {
  static let form = JSONForm(showsLifetimes: true)

  let client: Client
  let arguments: Arguments
  let body: [UInt8]
  let frontEnd: FrontEnd
  /// The caller's name, which is empty while authentication is off.
  let user: String
  let streams: StreamQuotas

  var key: Bytes { arguments.bytes(.key) ?? Bytes() }

  /// The keyspace, the timeout and the trace.
  func options() throws(Problem) -> Options {
    var options = Options()
    options.keyspace = try keyspaceName(.keyspace) ?? options.keyspace
    options.timeout =
      try arguments.duration(.timeout, atMost: APILimits.longestTimeout) ?? options.timeout
    options.traceparent = arguments.bytes(.traceparent)?.text
    return options
  }

  /// The names of internal keyspaces are invalid, so no route can reach their records.
  func keyspaceName(_ parameter: Parameter) throws(Problem) -> String? {
    guard let name = try arguments.text(parameter) else { return nil }
    if let problem = KeyspaceDescriptor.problem(withName: name) { throw .invalid(problem) }
    return name
  }

  /// `options()`, with the consistency level and the session.
  func callOptions() throws(Problem) -> CallOptions {
    var options = try options().core()
    let levels = Levels.reads
    options.consistency = try arguments.value(
      .readLevel, expected: "one of " + levels.map(\.name).joined(separator: ", ")
    ) { name in levels.first { $0.name == name }?.value }
    options.maximumAge = try arguments.duration(.maximumAge, atMost: .seconds(86_400))
      .map { TimeAmount($0) }
    options.session = try arguments.value(.session, expected: "'new', or an earlier token") {
      guard $0 != "new" else { return SessionMemory() }
      return Encodings.bytes(base64: $0).flatMap { try? SessionMemory(decoding: Bytes($0)) }
    }
    if options.maximumAge != nil, options.consistency != .stale {
      throw .invalid("max_age requires consistency=stale")
    }
    if options.consistency == .session, options.session == nil {
      throw .invalid("consistency=session requires the header KV-Session; start with 'new'")
    }
    return options
  }

  /// Returns the header with the caller's session after `outcome`, if the caller has a session.
  func sessionHeaders(after outcome: Outcome, _ options: CallOptions) -> Headers {
    guard var session = options.session else { return [] }
    switch outcome {
    case .applied(_, let receipt), .record(_, let receipt):
      session.add(index: receipt.index, of: receipt.group)
    case .stored(let receipt), .values(_, let receipt):
      session.add(receipt, keyspace: options.keyspace, key: key)
    default: break
    }
    if case .applied(.transaction(let result), _) = outcome { session.add(result.indexes) }
    return [(Parameter.session.name, Encodings.base64(session.encoded.array))]
  }

  func timeToLive() throws(Problem) -> TimeAmount? {
    try arguments.value(.timeToLive, expected: TimeToLiveText.format, TimeToLiveText.milliseconds)
      .map { .milliseconds($0) }
  }

  func wait() throws(Problem) -> Duration {
    try arguments.duration(.wait, atMost: APILimits.longestWait) ?? .zero
  }

  func fence() throws(Problem) -> Fence? {
    try arguments.value(.fence, expected: "NAME=TOKEN") { Fence(parsing: $0) }
  }

  func lease(_ parameter: Parameter) throws(Problem) -> Lease? {
    try arguments.value(parameter, expected: "NUMBER@KEY, as returned by a grant") { Lease($0) }
  }

  func range() throws(Problem) -> KeyRange {
    let from = arguments.bytes(.from)
    let to = arguments.bytes(.to)
    guard let prefix = arguments.bytes(.prefix) else {
      if let from, let to, to < from { throw .invalid("the range ends before its start") }
      return KeyRange(from: from ?? Bytes(), to: to)
    }
    guard from == nil, to == nil else { throw .invalid("prefix cannot be used with from or to") }
    return KeyRange(prefix: prefix)
  }

  func revision() throws(Problem) -> Int64? { try arguments.integer(.revision, in: 0...Int64.max) }

  func pageSize() throws(Problem) -> Int {
    Int(try arguments.integer(.limit, in: 1...Int64(Limits.pageRecords)) ?? 256)
  }

  /// The query for one page of `range`.
  func page(of range: KeyRange) throws(Problem) -> ScanQuery {
    var query = ScanQuery(from: range.from, to: range.to, limit: try pageSize())
    // Unlike base64, hexadecimal digits need no escapes in a query.
    query.token = try arguments.value(.pageToken, expected: "the field 'next' of a page") {
      Encodings.bytes(hexadecimal: $0).map { Bytes($0) }
    }
    return query
  }
}
