internal import KVBase
internal import KVLoop

/// Bounds the data that one event loop iteration reads from clients.
///
/// Every connection is read at least once in each iteration, so a backlog on one of them delays no
/// other. Once the iteration's budget is spent, a connection pauses until the next poll.
struct ClientReads {
  /// The maximum size of a read, unless it continues a large frame.
  private var portion: Int = ServerLimits.clientReadBytes.upperBound
  private var requests: Int = 0
  private var bytes: Int = 0
  /// At most one entry for each connection.
  private var paused: [Connection] = []
  private var reads: Int = 0
  /// The ends of the last two iterations. A pause can interrupt a poll before it has read anything.
  private var ends: (earlier: Instant, last: Instant) = (.zero, .zero)

  /// Whether the loop has not polled its sockets for a while, as after a pause of the process.
  func isLate(now: Instant) -> Bool { now - ends.earlier > ServerLimits.latePoll }

  private var hasBudget: Bool {
    requests < ServerLimits.turnReadRequests && bytes < ServerLimits.turnReadBytes
  }

  /// With TLS, a read that has reached its limit yields fewer bytes than that.
  static func mayHaveBacklog(_ connection: Connection, after bytes: Int) -> Bool {
    bytes >= connection.readLimit / 2
  }

  /// Counts a read, and limits the next one. `missing` is the rest of an incomplete frame.
  mutating func count(_ connection: Connection, requests added: Int, bytes size: Int, missing: Int)
  {
    reads += 1
    requests += added
    bytes += size
    if !hasBudget, Self.mayHaveBacklog(connection, after: size) {
      connection.pauseReading()
      paused.append(connection)
    }
    connection.readLimit = hasBudget ? min(portion + missing, Limits.readBytes) : portion
  }

  mutating func endIteration(now: Instant) {
    ends = (ends.last, now)
    let range: ClosedRange<Int> = ServerLimits.clientReadBytes
    portion = range.upperBound
    if !hasBudget {
      portion = max(range.lowerBound, min(portion, ServerLimits.backlogReadBytes / reads))
      for connection in paused { connection.resumeReading() }
      paused.empty()
    }
    reads = 0
    requests = 0
    bytes = 0
  }
}
