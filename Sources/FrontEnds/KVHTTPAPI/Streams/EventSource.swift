internal import KVBase
internal import KVCoordination

/// A server-sent event that has not been encoded yet.
struct StreamEvent: Sendable {
  /// The approximate memory that the event holds.
  var bytes = 0
  let encode: @Sendable () -> [UInt8]

  static func frame(_ name: String, id: String? = nil, _ data: JSON) -> [UInt8] {
    var frame = Array(((id.map { "id: \($0)\n" } ?? "") + "event: \(name)\ndata: ").utf8)
    data.write(into: &frame)
    frame += "\n\n".utf8
    return frame
  }

  /// The first event of a watch.
  static func start(token: String) -> StreamEvent {
    StreamEvent { frame("start", id: token, fields: [.init("token", .text(token))]) }
  }

  /// Returns a frame whose data repeats the name in the field `event`.
  static func frame(_ name: String, id: String? = nil, fields: [JSON.Member]) -> [UInt8] {
    frame(name, id: id, .object([JSON.Member("event", .text(name))] + fields))
  }
}

/// Turns the results of a machine into the events of an `EventStream`.
protocol EventSource: Sendable {
  associatedtype Machine: CoordinationMachine

  var machine: Machine { get set }
  /// Whether the stream can begin. An earlier error determines the HTTP status.
  var isEstablished: Bool { get }
  var error: CoordinationError? { get }
  /// The size of the results that the machine holds for later events.
  var heldBytes: Int { get }
  var partitionCount: Int { get }
  /// When `take` must be called even if the machine has no result.
  var deadline: Instant? { get }
  /// Removes and returns the events that are due, or `nil` at the end of the stream.
  mutating func take(now: Instant) -> [StreamEvent]?
}
