internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Splits the requests that concern several workers, and joins their replies into one. Those are
/// scans of several partitions, and the requests that open, renew and close a backup's views.
///
/// A scan's reply may omit any partition, which the client then requests alone. A scan therefore
/// loses only speed at the limits here.
struct SplitRequests: Sendable {
  private struct Join: Sendable {
    /// The workers that have not replied, as bits.
    var waiting: UInt32
    /// The owner of a scan's own group, or `nil` for a backup.
    let first: Int?
    var pages: [GroupPage] = []
    var bytes = 0
    var reply: Reply?
  }

  /// The limits on the requests in progress, and on the pages that wait for other workers.
  private static var limit: Int { 4096 }
  private static var heldByteLimit: Int { 16 << 20 }

  /// Dictionary order is not deterministic, so nothing may depend on it.
  private var joins: [Caller: Join] = [:]
  private var heldBytes = 0

  var isEmpty: Bool { joins.isEmpty }

  /// Returns each worker's part of a request, or `nil` if the request cannot be split now. The
  /// parts must be started at once.
  mutating func split(
    _ request: Request, of group: GroupID?, from caller: Caller, _ layout: WorkerLayout,
    isAccepted: (Int) -> Bool
  ) -> [(worker: Int, request: Request)]? {
    guard joins.count < Self.limit, joins[caller] == nil else { return nil }
    let first = group.map(layout.owner)
    var parts: [(worker: Int, request: Request)] = []
    for worker in 0..<layout.count {
      guard isAccepted(worker) else {
        if worker == first ?? worker { return nil }
        continue
      }
      if let part = Self.part(of: request, for: worker, first: first, layout) {
        parts.append((worker, part))
      }
    }
    guard parts.count > 1 else { return nil }
    joins[caller] = Join(waiting: parts.reduce(0) { $0 | 1 << $1.worker }, first: first)
    return parts
  }

  private static func part(
    of request: Request, for worker: Int, first: Int?, _ layout: WorkerLayout
  )
    -> Request?
  {
    guard case .read(.scan(var scan)) = request.body else { return request }
    var part = request
    scan.otherPartitions.removeAll { layout.owner(of: GroupID(partition: $0)) != worker }
    if worker != first {
      guard !scan.otherPartitions.isEmpty else { return nil }
      part.group = GroupID(partition: scan.otherPartitions.removeFirst())
      part.epoch = nil
    }
    part.body = .read(.scan(scan))
    return part
  }

  /// Returns the reply to send, which is `nil` for all but the last reply of a split request.
  mutating func pass(_ reply: Reply, for caller: Caller, from worker: Int, _ status: NodeStatus)
    -> Reply?
  {
    guard let at = joins.index(forKey: caller), joins.values[at].waiting & 1 << worker != 0 else {
      return reply
    }
    var join = joins.remove(at: at).value
    join.waiting &= ~(1 << worker)
    switch (reply, join.reply) {
    case (.pages(let pages), _): add(pages, to: &join)
    case (.read(.page(let records, let more), let receipt), _):
      add([GroupPage(records, more: more, receipt)], to: &join)
    case (.admin(.backup(.replicas(let epochs))), .admin(.backup(.replicas(let others)))?):
      join.reply = .admin(.backup(.replicas(epochs: zip(epochs, others).map { $0 ?? $1 })))
    case (_, .failed?): break
    // The refusal of another group would mislead the client about the requested one.
    default: if worker == join.first ?? worker { join.reply = reply }
    }
    guard join.waiting == 0 else {
      joins[caller] = join
      return nil
    }
    heldBytes -= join.bytes
    return join.pages.isEmpty
      ? join.reply ?? .failed(status.overloaded("scans")) : .pages(join.pages)
  }

  /// As on one worker, the page that reaches `Limits.pageBytes` is the last one.
  private mutating func add(_ pages: [GroupPage], to join: inout Join) {
    for page in pages {
      guard join.bytes < Limits.pageBytes, heldBytes < Self.heldByteLimit || join.waiting == 0
      else { return }
      let bytes = page.pageBytes
      join.pages.append(page)
      join.bytes += bytes
      heldBytes += bytes
    }
  }

  /// Takes the replies of the host's own worker.
  mutating func finishTurn(_ status: NodeStatus, _ outputs: inout NodeOutputs) {
    guard !joins.isEmpty else { return }
    outputs.replies = outputs.replies.compactMap { caller, reply in
      pass(reply, for: caller, from: 0, status).map { (caller, $0) }
    }
  }

  mutating func clientDisconnected(_ connection: ConnectionID) {
    for caller in joins.keys.sorted(by: { $0.stream < $1.stream })
    where caller.connection == connection {
      heldBytes -= joins.removeValue(forKey: caller)?.bytes ?? 0
    }
  }
}
