package import KVBase
internal import KVClientCore
package import KVLeaderless
package import KVState
internal import KVWire

/// The limit on a backup's reads.
package enum ReadRate: Sendable {
  /// Zero means no limit.
  case fixed(bytesPerSecond: Int)
  /// `least`, or the node's transfer rate if that is higher, as it is on an idle cluster.
  case automatic

  package static var least: Int { 64 << 20 }
}

/// Reads the pages of a backup attempt's views, at a limited rate.
package struct ViewReader {
  /// A node did not deliver a page. Another replica's view may do instead.
  package struct Unavailable: Error {
    var node: NodeID
    var reason: String
    /// Whether the node has responded, and has no view of the attempt.
    var lacksView: Bool = false
  }

  package struct Page {
    /// See `BackupReply.page`.
    package var state: Bytes
    package var content: BackupPage
    package var next: KeyName?
  }

  /// How long a node that responds to pings may take for a page, unless the timeout is longer. A
  /// second request would only compete with the first one for a slow link or disk.
  private static let busyTimeout: TimeAmount = .seconds(30)

  let host: any OperatorHost
  let options: CallOptions
  let attempt: UInt64
  let rate: ReadRate
  var nextRead = Instant.zero
  /// The nodes that get `busyTimeout`. Any other may have a hung disk, and can be replaced.
  var indispensable: Set<NodeID> = []
  /// The transfer rate that a node has last reported, and the time at which to ask again.
  var transfers: (bytesPerSecond: Int, until: Instant) = (0, .zero)

  package mutating func read(
    _ group: GroupID, _ plane: Plane, on node: NodeID, from start: KeyName?
  )
    async throws -> Page
  {
    if nextRead > host.now.instant { try await host.sleep(for: nextRead - host.now.instant) }
    let began = host.now.instant
    let request = BackupRequest(attempt: attempt, .read(group, plane, from: start))
    var options: CallOptions = options
    options.timeoutIfBusy =
      indispensable.contains(node) ? max(options.timeout, Self.busyTimeout) : options.timeout
    switch await host.perform(.backup(node, request), options) {
    case .backup(.page(let state, let rows, let next)):
      let rate: Int = await bytesPerSecond(on: node)
      if rate > 0 {
        nextRead = began + TimeAmount(nanoseconds: UInt64(rows.count * 1_000_000_000 / rate))
      }
      return Page(state: state, content: try BackupPage(decoding: rows), next: next)
    case .rejected(let failure) where failure.code == .outOfRange:
      throw StorageError.misuse(failure.message)
    case .rejected(let failure) where failure.code == .notFound:
      throw Unavailable(node: node, reason: failure.message, lacksView: true)
    case let outcome: throw Unavailable(node: node, reason: outcome.problem)
    }
  }

  private mutating func bytesPerSecond(on node: NodeID) async -> Int {
    if case .fixed(let limit) = rate { return limit }
    if host.now.instant >= transfers.until {
      var reported: UInt64 = 0
      if case .status(let report) = await host.perform(.status(node), options) {
        reported = report.replicas.bytesPerSecond
      }
      transfers = (Int(clamping: reported), host.now.instant + .milliseconds(500))
    }
    return max(ReadRate.least, transfers.bytesPerSecond)
  }
}
