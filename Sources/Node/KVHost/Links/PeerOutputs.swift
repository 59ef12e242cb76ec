package import KVBase
internal import KVLink
package import KVNodeContract
internal import KVWire

/// The `SendQueue` of each established connection to a peer.
///
/// The driver asks `admit` about each PEER frame. At the end of each event loop iteration, it sends
/// the frames that `next` returns.
package struct PeerOutputs: Sendable {
  private struct Output: Sendable {
    let connection: ConnectionID
    var queue: SendQueue
  }

  private var outputs: [Output] = []
  /// Whether `next` may return a frame.
  private var hasWork: Bool = false

  mutating func open(_ connection: ConnectionID, _ queue: SendQueue) {
    outputs.append(Output(connection: connection, queue: queue))
  }

  /// The queued messages are lost with the connection.
  mutating func close(_ connection: ConnectionID) {
    outputs.removeAll { $0.connection == connection }
  }

  private func find(_ connection: ConnectionID) -> Int? {
    outputs.indices.first { outputs[$0].connection == connection }
  }

  func roundTrip(on connection: ConnectionID) -> TimeAmount? {
    find(connection).map { outputs[$0].queue.window.roundTrip }
  }

  func expectedWait(on connection: ConnectionID, now: Instant) -> TimeAmount? {
    find(connection).map { outputs[$0].queue.expectedWait(now: now) }
  }

  /// Returns the longest times of any connection.
  func measure(now: Instant) -> (roundTrip: TimeAmount, delays: QueueDelays) {
    var roundTrip: TimeAmount = .zero
    var delays = QueueDelays()
    for at in outputs.indices {
      roundTrip = max(roundTrip, outputs[at].queue.window.roundTrip)
      delays.raise(to: outputs[at].queue.delays(now: now))
    }
    return (roundTrip, delays)
  }

  var overflowed: ConnectionID? {
    outputs.indices.first { outputs[$0].queue.hasOverflowed }.map { outputs[$0].connection }
  }

  /// Returns whether a frame of `frames` may be sent now. Otherwise queues its messages.
  package mutating func admit(
    _ frame: (writer: ByteWriter, range: Range<Int>), of frames: borrowing PeerFrames,
    on connection: ConnectionID, now: Instant
  ) -> Bool {
    guard let at = find(connection) else { return true }
    defer { if outputs[at].queue.hasWork { hasWork = true } }
    if outputs[at].queue.admit(bytes: frame.range.count) { return true }
    for (priority, payload) in frames.split(frame.range, of: frame.writer, on: connection) {
      outputs[at].queue.append(payload, priority, now: now)
    }
    return false
  }

  mutating func ping(on connection: ConnectionID, now: Instant) -> NodeOutputs.LinkFrame? {
    find(connection).map { NodeOutputs.LinkFrame(outputs[$0].queue.ping(now: now), on: connection) }
  }

  mutating func receivePong(_ number: UInt32, on connection: ConnectionID, now: Instant) {
    guard let at = find(connection) else { return }
    outputs[at].queue.receivePong(number, now: now)
    if outputs[at].queue.hasWork { hasWork = true }
  }

  /// Returns the next queued frame for which a peer's window has room, or a PING.
  package mutating func next(now: Instant) -> NodeOutputs.LinkFrame? {
    guard hasWork else { return nil }
    for at in outputs.indices {
      guard let frame = outputs[at].queue.next(now: now) else { continue }
      return NodeOutputs.LinkFrame(frame, on: outputs[at].connection)
    }
    hasWork = false
    return nil
  }
}

extension NodeOutputs.LinkFrame {
  fileprivate init(_ frame: Frame, on connection: ConnectionID) {
    self.init(
      connection: connection, type: frame.type, stream: frame.stream, payload: frame.payload)
  }
}
