internal import KVBase
internal import KVClient
internal import KVCoordination
internal import KVFrontEnd
internal import KVJSONForms

/// The events of a watch, with the fields of `kvctl watch -o json`.
struct WatchEvents: EventSource {
  var machine: Watcher
  /// The stream ends with the first event after this time, so that its last token is recent.
  private let duration: TimeAmount?
  /// The times of the first and of the latest event.
  private var times: (first: Instant, latest: Instant)?
  private var hasEnded = false

  init(_ plan: WatchPlan, duration: TimeAmount?) {
    machine = Watcher(plan)
    self.duration = duration
  }

  var isEstablished: Bool { machine.origin != nil }
  var error: CoordinationError? { machine.error }
  var heldBytes: Int { machine.heldBytes }
  var partitionCount: Int { machine.partitionCount }
  var deadline: Instant? { nil }

  mutating func take(now: Instant) -> [StreamEvent]? {
    guard !hasEnded else { return nil }
    guard let (first, previous) = times else {
      times = (now, now)
      return [.start(token: machine.origin?.text ?? "")]
    }
    var events = [StreamEvent]()
    var latest = previous
    for item in machine.take() where !hasEnded {
      hasEnded = duration.map { now >= first + $0 } ?? false
      // Every partition reports progress, but each token covers all of them.
      if item.kind == .progress, !hasEnded, now < latest + APILimits.quietTime { continue }
      latest = now
      events.append(StreamEvent(bytes: item.bytes) { Self.frame(item, $0) })
    }
    times = (first, latest)
    return events
  }

  private static func frame(_ item: WatchItem, _ shared: EncodedEvents) -> [UInt8] {
    let event = WatchEvent(item)
    var content = ByteWriter(capacity: item.bytes)
    content.append(item.partition.rawValue)
    content.append(item.version.rawValue)
    content.append(short: item.key)
    content.append(raw: item.value)
    let object = shared.encoding(of: content.take(), as: "watch \(event.kind.rawValue)") {
      JSON.object(Call.form.members(of: event)).encoded
    }
    return StreamEvent.frame(event.kind.rawValue, token: event.token.description, object: object)
  }
}
