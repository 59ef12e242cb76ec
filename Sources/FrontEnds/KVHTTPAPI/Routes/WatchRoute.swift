internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCoordination
internal import KVHTTP

/// A watch as a stream of server-sent events. The ID of an event is its resume token.
enum WatchRoute {
  private static let key = Parameter("key", .key, "Watches this key instead of a range.")
  static let initial = Parameter("initial", .boolean, "First lists the existing records.")
  static let duration = Parameter("duration", .duration, "Ends the stream after this time.")
  private static let lastEventID = Parameter(
    "Last-Event-ID", in: .header, "Resumes after this event. It takes precedence over initial.")

  static let route = Route(
    "GET", "/v1/watch/{keyspace}", name: "watch", "Follow the changes of a key or a range",
    [.keyspace, key, .prefix, .from, .to, initial, duration, lastEventID],
    replies: [
      .init(
        summary: "The events start, put, delete, expire, existing, listed, progress and error."
          + " The data of each is a JSON object.",
        type: "text/event-stream", schema: .anything)
    ]
  ) { call in
    let arguments = call.arguments
    let cursor = try arguments.value(lastEventID, expected: "the ID of an event") {
      WatchCursor(text: $0)
    }
    let isInitial = try arguments.flag(initial)
    let start = cursor.map { WatchPlan.Start.resume($0) } ?? (isInitial ? .initial : .now)
    let length = try arguments.duration(duration, atMost: APILimits.longestStream)
    // An idle stream notices the end of its duration at a progress mark.
    let pace = min(
      APILimits.heartbeat, max(.milliseconds(50), (length ?? APILimits.longestStream) / 10))
    var range = try call.range()
    if let key = arguments.bytes(key) {
      guard range.from.isEmpty, range.to == nil else {
        throw Problem.invalid("key cannot be used with prefix, from or to")
      }
      guard !key.isEmpty else { throw Problem.invalid("the key is empty") }
      range = KeyRange(key: key)
    }
    let plan = WatchPlan(
      range, start: start, progress: TimeAmount(pace), options: try call.callOptions())
    let events = WatchEvents(plan, duration: length.map { TimeAmount($0) })
    do {
      return try await EventStream.response(events, to: call)
    } catch {
      // A browser's EventSource reconnects after a stream ends, but never after an error status.
      let problem = Problem(error)
      guard cursor != nil, problem.response.status >= 503 else { throw error }
      return HTTPResponse(
        type: "text/event-stream", headers: BrowserGuard.headers,
        body: StreamEvent.frame("error", problem.json))
    }
  }
}
