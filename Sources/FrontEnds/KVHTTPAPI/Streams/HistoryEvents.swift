internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVJSONForms

/// The events of a watch with revisions, with the fields of `kvctl watch --revision -o json`.
struct HistoryEvents: EventSource {
  var machine: HistoryWatcher
  private let duration: TimeAmount?
  private var end: Instant?
  /// When an idle stream sends `progress`. It is `nil` before the event `start`.
  private var heartbeat: Instant?
  private var hasEnded = false

  init(_ watcher: HistoryWatcher, duration: TimeAmount?) {
    machine = watcher
    self.duration = duration
  }

  var isEstablished: Bool { machine.cursor != nil }
  var error: CoordinationError? { machine.error }
  var heldBytes: Int { machine.heldBytes }
  var partitionCount: Int { 1 }
  var deadline: Instant? { heartbeat.map { min($0, end ?? $0) } }

  mutating func take(now: Instant) -> [StreamEvent]? {
    guard !hasEnded else { return nil }
    var events: [StreamEvent]
    if let deadline {
      hasEnded = end.map { now >= $0 } ?? false
      events = machine.take().filter { $0.event != nil }.map { Self.event($0.event, $0.cursor) }
      if events.isEmpty, now >= deadline, error == nil, let cursor = machine.cursor {
        events = [Self.event(nil, cursor)]
      }
    } else {
      end = duration.map { now + $0 }
      events = [.start(token: machine.cursor?.text ?? "")]
    }
    if !events.isEmpty { heartbeat = now + TimeAmount(APILimits.heartbeat) }
    return events
  }

  private static func event(_ event: RevisionEvent?, _ cursor: HistoryCursor) -> StreamEvent {
    StreamEvent(bytes: MemoryLayout<HistoryWatcher.Item>.stride + (event?.encodedSize ?? 0)) {
      shared in
      let change = event.map { HistoryChange($0) }
      var content = ByteWriter(capacity: event?.encodedSize ?? 0)
      event?.encode(into: &content)
      let object = shared.encoding(of: content.take(), as: "history") {
        Call.form.json(change, token: nil).encoded
      }
      return StreamEvent.frame(
        change?.kind.rawValue ?? "progress", token: cursor.text, object: object)
    }
  }
}
