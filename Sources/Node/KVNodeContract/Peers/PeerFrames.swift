package import KVBase
package import KVWire

/// The payloads of the PEER frames to send in one event loop iteration. The messages of all groups
/// to the same node share one frame, or several if one would be too long. Fields that consecutive
/// messages have in common are encoded once per frame. The buffers are reused across iterations.
package struct PeerFrames: Sendable {
  private struct Lane: Sendable {
    var connection: ConnectionID
    var writer = ByteWriter()
    /// The end offset of every frame except the last.
    var boundaries: [Int] = []
    /// The header of the last message, if the next message may reuse it instead of repeating it.
    var envelope: PeerEnvelope?
    /// The offsets at which the priority changes. The message there has a full header.
    var runs: [(start: Int, priority: PeerPriority)] = []

    mutating func beginRun(_ priority: PeerPriority) {
      guard runs.last?.priority != priority else { return }
      runs.append((writer.count, priority))
      envelope = nil
    }

    /// Calls `body` for each part of a frame in which all messages have the same priority.
    func forEachRun(in frame: Range<Int>, _ body: (PeerPriority, Range<Int>) -> Void) {
      for at in runs.indices {
        let end: Int = at + 1 < runs.count ? runs[at + 1].start : writer.count
        let range: Range<Int> = (runs[at].start..<end).clamped(to: frame)
        if !range.isEmpty { body(runs[at].priority, range) }
      }
    }

    mutating func append(_ message: some PeerEncodable) {
      beginRun(message.priority)
      let mark = writer.count
      var start = boundaries.last ?? 0
      if mark - start >= NodeLimits.peerFrameBytes {
        boundaries.append(mark)
        start = mark
        envelope = nil
      }
      message.encode(after: &envelope, into: &writer)
      let size = writer.count - start
      guard size > NodeLimits.peerFrameBytes, mark > start else { return }
      // A few small messages do not justify a second copy of a large one.
      if mark - start < size / 16, size <= 2 * NodeLimits.peerFrameBytes { return }
      // The message makes this frame too long, so encode it again in a new frame. The first message
      // of a frame needs a full header.
      boundaries.append(mark)
      writer.truncate(to: mark)
      envelope = nil
      message.encode(after: &envelope, into: &writer)
    }

    /// Appends encoded messages, of which the first has a full header.
    mutating func append(_ frame: ByteWriter, _ range: Range<Int>, _ priority: PeerPriority) {
      beginRun(priority)
      let size = writer.count - (boundaries.last ?? 0)
      if size > 0, size + range.count > NodeLimits.peerFrameBytes {
        boundaries.append(writer.count)
      }
      writer.append(from: frame, range)
      envelope = nil
    }

    mutating func removeAll() {
      writer.removeAll()
      boundaries.empty()
      runs.empty()
      envelope = nil
    }
  }

  private var lanes: [Lane] = []

  package init() {}

  package var isEmpty: Bool { lanes.allSatisfy { $0.writer.count == 0 } }

  package mutating func append(_ message: some PeerEncodable, on connection: ConnectionID) {
    lanes[lane(of: connection)].append(message)
  }

  /// Appends the messages of another worker. They stay consecutive, as fragments must.
  package mutating func append(contentsOf other: PeerFrames) {
    other.forEach { connection, writer, frame in
      let at: Int = lane(of: connection)
      other.forEachRun(in: frame, on: connection) { lanes[at].append(writer, $1, $0) }
    }
  }

  private func forEachRun(
    in frame: Range<Int>, on connection: ConnectionID, _ body: (PeerPriority, Range<Int>) -> Void
  ) {
    for lane in lanes where lane.connection == connection { lane.forEachRun(in: frame, body) }
  }

  /// Splits a frame that `forEach` has yielded into one payload for each of its priorities.
  package func split(_ frame: Range<Int>, of writer: ByteWriter, on connection: ConnectionID)
    -> [(priority: PeerPriority, payload: Bytes)]
  {
    var payloads: [ByteWriter] = PeerPriority.allCases.map { _ in ByteWriter() }
    forEachRun(in: frame, on: connection) { payloads[Int($0.rawValue)].append(from: writer, $1) }
    return PeerPriority.allCases.compactMap { priority in
      let payload: Bytes = payloads[Int(priority.rawValue)].take()
      return payload.isEmpty ? nil : (priority, payload)
    }
  }

  /// Returns the index of the connection's output buffer, reusing an empty buffer if possible. A
  /// linear search suffices because there are few nodes.
  private mutating func lane(of connection: ConnectionID) -> Int {
    var unused: Int?
    for at in lanes.indices {
      if lanes[at].connection == connection { return at }
      if lanes[at].writer.count == 0 { unused = at }
    }
    guard let unused else {
      lanes.append(Lane(connection: connection))
      return lanes.count - 1
    }
    lanes[unused].connection = connection
    return unused
  }

  /// Calls `body` for every frame, in the order in which the frames must be sent on each
  /// connection.
  package func forEach(
    _ body: (_ on: ConnectionID, _ writer: ByteWriter, _ range: Range<Int>) -> Void
  ) {
    for lane in lanes where lane.writer.count > 0 {
      var start = 0
      for end in lane.boundaries {
        body(lane.connection, lane.writer, start..<end)
        start = end
      }
      body(lane.connection, lane.writer, start..<lane.writer.count)
    }
  }

  mutating func removeAll() {
    for at in lanes.indices where lanes[at].writer.count > 0 { lanes[at].removeAll() }
  }
}
