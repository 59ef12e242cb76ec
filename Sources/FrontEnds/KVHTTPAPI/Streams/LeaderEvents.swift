internal import KVBase
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVJSONForms

/// The current leader of an election, followed by its changes.
struct LeaderEvents: EventSource {
  var machine: LeaderObserver
  private let duration: TimeAmount?
  private(set) var deadline: Instant?
  private var latest: Instant?

  init(_ observer: LeaderObserver, duration: TimeAmount?) {
    machine = observer
    self.duration = duration
  }

  var isEstablished: Bool { machine.hasRead }
  var error: CoordinationError? { machine.error }
  var heldBytes: Int { machine.heldBytes }
  var partitionCount: Int { 1 }

  mutating func take(now: Instant) -> [StreamEvent]? {
    if let deadline, now >= deadline { return nil }
    if latest == nil { deadline = duration.map { now + $0 } }
    let hasReadAgain = machine.hasResult
    let event: StreamEvent
    switch machine.take() {
    case let record??:
      event = StreamEvent(bytes: record.value.count) { shared in
        shared.encoding(of: record.value, as: "leader \(record.version.rawValue)") {
          let token = JSON.Member("token", .unsigned(record.version.rawValue))
          return StreamEvent.frame(
            "leader", fields: [token] + Call.form.members("value", record.value))
        }
      }
    case .some(nil): event = StreamEvent { _ in StreamEvent.frame("vacant", fields: []) }
    case nil:
      guard hasReadAgain, let latest, now >= latest + APILimits.quietTime else { return [] }
      event = StreamEvent { _ in StreamEvent.frame("progress", fields: []) }
    }
    latest = now
    return [event]
  }
}
