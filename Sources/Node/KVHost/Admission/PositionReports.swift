internal import KVBase
internal import KVNodeContract
internal import KVWire

/// Tells peers how many bytes of this node's log are durable, so that they can later detect if its
/// data directory is restored from an older copy (`RollbackDetector`).
struct PositionReports: Sendable {
  private static let interval = TimeAmount.milliseconds(100)

  private var durable = LogPosition.zero
  private var reported = LogPosition.zero
  private var next = Instant.zero

  mutating func persisted(_ end: LogPosition) { durable = max(durable, end) }

  /// Resends the durable log length when a link opens, because the peer may have missed the last
  /// report. For rollback detection, the peer must learn that this process has written to its log
  /// before the peer receives a vote or acknowledgement from it.
  mutating func linkOpened(
    _ peers: borrowing PeerDirectory, now: Instant, _ outputs: inout NodeOutputs
  ) {
    reported = .zero
    send(to: peers, atOnce: true, now: now, &outputs)
  }

  /// Reports the durable log length to peers if it has grown. Reports are rate-limited unless
  /// `atOnce` is set, for example because the process may exit before the next report.
  mutating func send(
    to peers: borrowing PeerDirectory, atOnce: Bool, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard durable > reported, atOnce || now >= next else { return }
    reported = durable
    next = now + Self.interval
    for connection in peers.positionReportConnections {
      outputs.send(.position, number: durable.rawValue, on: connection)
    }
  }
}
