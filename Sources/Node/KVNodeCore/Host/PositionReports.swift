internal import KVBase
internal import KVWire

/// Tells the other nodes up to where this node's log is durable, for their `CopyWatch`.
struct PositionReports: Sendable {
  private static let interval = TimeAmount.milliseconds(100)

  private var durable = LogPosition.zero
  private var reported = LogPosition.zero
  private var next = Instant.zero

  mutating func persisted(_ end: LogPosition) { durable = max(durable, end) }

  /// The other side may have missed the last report. It must know that this start has written
  /// before it gets a vote or an acknowledgement of it.
  mutating func linkOpened(
    _ peers: borrowing PeerDirectory, now: Instant, _ outputs: inout NodeOutputs
  ) {
    reported = .zero
    send(to: peers, atOnce: true, now: now, &outputs)
  }

  /// `atOnce`: the process may end before the next interval.
  mutating func send(
    to peers: borrowing PeerDirectory, atOnce: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard durable > reported, atOnce || now >= next else { return }
    (reported, next) = (durable, now + Self.interval)
    for connection in peers.comparingStarts {
      outputs.send(.position, number: durable.rawValue, on: connection)
    }
  }
}
