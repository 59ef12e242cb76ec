internal import KVBase
internal import KVCoordination
internal import KVFrontEnd

/// A server-sent event that has not been encoded yet.
struct StreamEvent: Sendable {
  /// The approximate memory that the event holds.
  var bytes = 0
  let encode: @Sendable (EncodedEvents) -> [UInt8]

  private static func head(_ name: String, id: String?) -> [UInt8] {
    Array(((id.map { "id: \($0)\n" } ?? "") + "event: \(name)\ndata: ").utf8)
  }

  static func frame(_ name: String, id: String? = nil, _ data: JSON) -> [UInt8] {
    var frame = head(name, id: id)
    data.write(into: &frame)
    frame += "\n\n".utf8
    return frame
  }

  /// Returns a frame with the receiver's own token as its ID and as the last member of its data.
  /// `object` is the JSON of the other members, of which there must be one.
  static func frame(_ name: String, token: String, object: [UInt8]) -> [UInt8] {
    var frame = head(name, id: token)
    let end = Array(",\"token\":\(JSON.quoted(token))}\n\n".utf8)
    frame.reserveCapacity(frame.count + object.count + end.count)
    frame += object[..<(object.count - 1)]
    frame += end
    return frame
  }

  /// The first event of a watch.
  static func start(token: String) -> StreamEvent {
    StreamEvent { _ in frame("start", id: token, fields: [.init("token", .text(token))]) }
  }

  /// Returns a frame whose data repeats the name in the field `event`.
  static func frame(_ name: String, id: String? = nil, fields: [JSON.Member]) -> [UInt8] {
    frame(name, id: id, .object([JSON.Member("event", .text(name))] + fields))
  }
}

extension JSON {
  var encoded: [UInt8] {
    var bytes = [UInt8]()
    write(into: &bytes)
    return bytes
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
