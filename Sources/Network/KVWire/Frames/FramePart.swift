package import KVBase

/// The stream field of a PEER frame that carries only a part of a payload. A frame with a whole
/// payload has stream 0.
///
/// From the lowest bit, the field has 2 bits of `PeerPriority`, a bit for the first part, a bit for
/// the last part, and 28 bits that count the parts of that priority.
package struct FramePart: Hashable, Sendable {
  package let stream: UInt32

  package init(stream: UInt32) { self.stream = stream }

  package init(_ priority: PeerPriority, number: UInt32, isFirst: Bool, isLast: Bool) {
    stream = UInt32(priority.rawValue) | (isFirst ? 4 : 0) | (isLast ? 8 : 0) | number &<< 4
  }

  fileprivate var priority: Int { Int(stream & 3) }
  fileprivate var isFirst: Bool { stream & 4 != 0 }
  fileprivate var isLast: Bool { stream & 8 != 0 }
  fileprivate func follows(_ other: FramePart) -> Bool { stream >> 4 == (other.stream &+ 16) >> 4 }
}

/// Joins the parts that arrive on one connection. If a proxy loses or reorders a part, its payload
/// is lost like any other message.
package struct FrameJoiner: Sendable {
  private struct Incomplete: Sendable {
    var last: FramePart?
    var payload: ByteWriter = ByteWriter()
  }

  /// Indexed by priority.
  private var incomplete: [Incomplete] = []

  package init() {}

  /// Returns the payload that the part completes, if any.
  package mutating func add(_ part: FramePart, _ bytes: Bytes) throws(WireError) -> Bytes? {
    let at: Int = part.priority
    while incomplete.count <= at { incomplete.append(Incomplete()) }
    if part.isFirst { incomplete[at] = Incomplete() }
    guard part.isFirst || incomplete[at].last.map(part.follows) == true else { return nil }
    let size: Int = incomplete[at].payload.count + bytes.count
    guard size <= Frame.payloadLimit else {
      throw .tooLong(what: "peer frame", length: size, limit: Frame.payloadLimit)
    }
    incomplete[at].payload.append(raw: bytes)
    incomplete[at].last = part.isLast ? nil : part
    return part.isLast ? incomplete[at].payload.take() : nil
  }
}
