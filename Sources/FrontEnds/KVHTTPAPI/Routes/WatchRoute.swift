internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCoordination
internal import KVHTTP

/// A watch as a stream of server-sent events. The ID of an event is its resume token.
enum WatchRoute {
  private static let key = Parameter("key", .key, "Watches this key instead of a range.")
  private static let initial = Parameter("initial", .boolean, "First lists the existing records.")
  static let duration = Parameter(
    "duration", .duration, "Ends the stream with the first event after this time.")
  private static let lastEventID = Parameter(
    "Last-Event-ID", in: .header,
    """
    Resumes after this event. It overrides initial and revision. With this header, a node that is \
    unavailable sends its refusal as an error event with status 200, because a browser's \
    EventSource stops reconnecting after an error status.
    """)
  private static let revision = Parameter(
    "revision", Parameter.revision.schema,
    "In a history keyspace, starts with the changes of this revision. 0 is the next one.")
  private static let previous = Parameter(
    "previous", .boolean, "In a history keyspace, adds the replaced record to each change.")

  static let route = Route(
    "GET", "/v1/watch/{keyspace}", name: "watch", "Follow the changes of a key or a range",
    [.keyspace, key, .prefix, .from, .to, initial, revision, previous, duration, lastEventID],
    replies: [
      .init(
        summary: """
          The events start, put, delete, expire, existing, listed, progress and error. The data of \
          each is a JSON object, and the id is a resume token. After start, the watch includes \
          every later write. An idle watch gets progress every few seconds, which keeps a stored \
          id recent. An error ends the stream with a problem. After 3s without a majority, a node \
          ends its watches and refuses new ones with the code unavailable.
          """,
        type: "text/event-stream", schema: .anything)
    ]
  ) { call in
    let arguments = call.arguments
    let length = try arguments.duration(duration, atMost: APILimits.longestStream)
    var range = try call.range()
    if let key = arguments.bytes(key) {
      guard range.from.isEmpty, range.to == nil else {
        throw Problem.invalid("key cannot be used with prefix, from or to")
      }
      guard !key.isEmpty else { throw Problem.invalid("the key is empty") }
      range = KeyRange(key: key)
    }
    do {
      return try await hasRevisions(arguments)
        ? EventStream.response(historyEvents(call, range, length), to: call)
        : EventStream.response(events(call, range, length), to: call)
    } catch {
      // A browser's EventSource reconnects after a stream ends, but never after an error status.
      let problem = Problem(error)
      guard arguments.bytes(lastEventID) != nil, problem.response.status >= 503 else { throw error }
      return HTTPResponse(
        type: "text/event-stream", headers: BrowserGuard.headers,
        body: StreamEvent.frame("error", problem.json))
    }
  }

  /// Whether a request is a watch that can hold a large page before its stream starts.
  static func startsWithPage(_ route: Route, _ arguments: Arguments) throws -> Bool {
    try route.name == self.route.name && (arguments.flag(initial) || hasRevisions(arguments))
  }

  private static func hasRevisions(_ arguments: Arguments) throws -> Bool {
    try arguments.flag(previous) || arguments.bytes(revision) != nil
      || arguments.bytes(lastEventID)?.text.flatMap { HistoryCursor(text: $0) } != nil
  }

  private static func events(
    _ call: Call, _ range: KeyRange, _ length: Duration?
  ) throws -> WatchEvents {
    let cursor = try call.arguments.value(lastEventID, expected: "the ID of an event") {
      WatchCursor(text: $0)
    }
    let isInitial = try call.arguments.flag(initial)
    let start = cursor.map { WatchPlan.Start.resume($0) } ?? (isInitial ? .initial : .now)
    // An idle stream notices the end of its duration at a progress mark.
    let pace = min(
      APILimits.heartbeat, max(.milliseconds(50), (length ?? APILimits.longestStream) / 10))
    let plan = WatchPlan(
      range, start: start, progress: TimeAmount(pace), options: try call.callOptions())
    return WatchEvents(plan, duration: length.map { TimeAmount($0) })
  }

  private static func historyEvents(
    _ call: Call, _ range: KeyRange, _ length: Duration?
  ) throws -> HistoryEvents {
    guard try !call.arguments.flag(initial) else {
      throw Problem.invalid("initial cannot be used with revisions: scan at a revision instead")
    }
    let first = try call.revision() ?? 0
    let cursor = try call.arguments.value(lastEventID, expected: "an ID of a watch with revisions")
    {
      HistoryCursor(text: $0)
    }
    let watcher = HistoryWatcher(
      range, start: cursor.map { .resume($0) } ?? .revision(Revision(first)),
      withPrevious: try call.arguments.flag(previous), options: try call.callOptions())
    return HistoryEvents(watcher, duration: length.map { TimeAmount($0) })
  }
}
