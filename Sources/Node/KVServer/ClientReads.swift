internal import KVBase
internal import KVLoop

/// Bounds the data that one event loop iteration reads from clients.
///
/// Every connection is read at least once in each iteration, so a backlog on one of them delays no
/// other. Once the iteration's budget is spent, a connection pauses until the next poll.
struct ClientReads {
  /// The maximum size of a read, unless it continues a large frame.
  private(set) var portion: Int = ServerLimits.clientReadBytes.upperBound
  private var requests: Int = 0
  private var bytes: Int = 0
  /// At most one entry for each connection.
  private var paused: [Connection] = []
  private var endedAt: Instant = .zero

  /// Whether the loop has not polled its sockets for a while, as after a pause of the process.
  func isLate(now: Instant) -> Bool { now - endedAt > ServerLimits.latePoll }

  /// Counts a read that may have left further data in the socket.
  mutating func count(_ connection: Connection, requests added: Int, bytes size: Int) {
    requests += added
    bytes += size
    guard requests >= ServerLimits.turnReadRequests || bytes >= ServerLimits.turnReadBytes else {
      return
    }
    connection.pauseReading()
    paused.append(connection)
  }

  mutating func endIteration(now: Instant) {
    endedAt = now
    requests = 0
    bytes = 0
    let range: ClosedRange<Int> = ServerLimits.clientReadBytes
    portion = range.upperBound
    guard !paused.isEmpty else { return }
    portion = max(range.lowerBound, min(portion, ServerLimits.backlogReadBytes / paused.count))
    for connection in paused { connection.resumeReading() }
    paused.empty()
  }
}
