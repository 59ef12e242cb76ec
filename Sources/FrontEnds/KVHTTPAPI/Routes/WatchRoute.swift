internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVFrontEnd
internal import KVHTTP
internal import KVJSONForms

/// A watch as a stream of server-sent events. The ID of an event is its resume token.
enum WatchRoute {
  private static let key = Parameter("key", .key, "Watches this key instead of a range.")
  static let initial = Parameter("initial", .boolean, "First lists the existing records.")
  private static let duration = Parameter("duration", .duration, "Ends the stream after this time.")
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
    let (arguments, options) = (call.arguments, try call.options())
    let token = try arguments.value(lastEventID, expected: "the ID of an event") { ResumeToken($0) }
    let isInitial = try arguments.flag(initial)
    let start = token.map { Watch.Start.after($0) } ?? (isInitial ? .initial : .now)
    let length = try arguments.duration(duration, atMost: .seconds(86_400))
    // An idle stream notices the end of its duration at a progress mark.
    let pace = min(APILimits.heartbeat, max(.milliseconds(50), (length ?? .seconds(86_400)) / 10))
    let range = try call.range()
    let watch: Watch
    if let key = arguments.bytes(key) {
      guard range.from.isEmpty, range.to == nil else {
        throw Problem.invalid("key cannot be used with prefix, from or to")
      }
      watch = try await call.client.watch(key.array, from: start, progress: pace, options: options)
    } else {
      watch = try await call.client.watch(
        .keys(from: range.from.array, to: range.to?.array), from: start, progress: pace,
        options: options)
    }
    // Without this header, nginx holds events back until its buffer is full.
    let headers = BrowserGuard.headers + [("X-Accel-Buffering", "no")]
    return HTTPResponse(type: "text/event-stream", headers: headers) { write in
      do {
        try await call.frontEnd.untilStop { try await send(watch, for: length, write) }
      } catch {
        _ = await write(frame("error", id: nil, Problem(error).json))
      }
    }
  }

  /// Takes the next event only when the previous one is written, so a slow reader needs no queue.
  private static func send(_ watch: Watch, for length: Duration?, _ write: HTTPWriter) async throws
  {
    var lastWrite = ContinuousClock.now
    let end = length.map { lastWrite + $0 }
    let start = JSON.object(["event": .text("start"), "token": .text("\(watch.startToken)")])
    guard await write(frame("start", id: watch.startToken, start)) else { return }
    for try await event in watch {
      let now = ContinuousClock.now
      let isLast = end.map { now >= $0 } ?? false
      // Every partition reports progress, but each token covers all of them.
      if event.kind == .progress, !isLast, now < lastWrite + APILimits.heartbeat / 2 { continue }
      lastWrite = now
      let bytes = try await ParserExecutor.run(bodyBytes: event.value?.bytes.count ?? 0) {
        frame(event.kind.rawValue, id: event.token, Call.form.json(event))
      }
      guard await write(bytes), !isLast else { return }
    }
  }

  private static func frame(_ name: String, id: ResumeToken?, _ data: JSON) -> [UInt8] {
    var frame = Array(((id.map { "id: \($0)\n" } ?? "") + "event: \(name)\ndata: ").utf8)
    data.write(into: &frame)
    frame += "\n\n".utf8
    return frame
  }
}
