internal import KVBase
internal import KVWire

/// Reports this node's durable log position to its peers, for their `RollbackDetector`.
struct PositionReports: Sendable {
  private static let interval = TimeAmount.milliseconds(100)

  private var durable = LogPosition.zero
  private var reported = LogPosition.zero
  private var next = Instant.zero

  mutating func persisted(_ end: LogPosition) { durable = max(durable, end) }

  /// Resends the position on a new link, because the peer may have missed the last report. The peer
  /// must know that this process has written to the log before it receives a vote or
  /// acknowledgement from it.
  mutating func linkOpened(
    _ peers: borrowing PeerDirectory, now: Instant, _ outputs: inout NodeOutputs
  ) {
    reported = .zero
    send(to: peers, atOnce: true, now: now, &outputs)
  }

  /// Sends the durable position if it has advanced. `atOnce` bypasses the interval, for example
  /// because the process may exit before the next report.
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
