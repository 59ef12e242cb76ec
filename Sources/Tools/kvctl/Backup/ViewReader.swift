internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommandLine
internal import KVLeaderless
internal import KVState
internal import KVWire

/// Reads the pages of a backup attempt's views, at a limited rate.
struct ViewReader {
  /// A node did not deliver a page. Another replica's view may do instead.
  struct Unavailable: Error {
    var node: NodeID
    var reason: String
  }

  struct Page {
    /// See `BackupReply.page`.
    var state: Bytes
    var content: BackupPage
    var next: KeyName?
  }

  private let context: Context
  private let attempt: UInt64
  /// In bytes per second. Zero means no limit.
  private let rate: Int
  private var nextRead = ContinuousClock.now

  init(_ context: Context, attempt: UInt64, rate: Int) {
    self.context = context
    self.attempt = attempt
    self.rate = rate
  }

  mutating func read(_ group: GroupID, _ plane: Plane, on node: NodeID, from start: KeyName?)
    async throws -> Page
  {
    if nextRead > .now { try await Task.sleep(until: nextRead) }
    let began = ContinuousClock.now
    let request = BackupRequest(attempt: attempt, .read(group, plane, from: start))
    switch await context.client.perform(.backup(node, request), try context.options()) {
    case .backup(.page(let state, let rows, let next)):
      if rate > 0 { nextRead = began + .seconds(Double(rows.count) / Double(rate)) }
      return Page(state: state, content: try BackupPage(decoding: rows), next: next)
    case .rejected(let failure) where failure.code == .outOfRange:
      throw StorageError.misuse(failure.message)
    case let outcome: throw Unavailable(node: node, reason: KVError(outcome).message)
    }
  }
}
