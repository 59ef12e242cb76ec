internal import KVBase
internal import KVNodeContract

/// Assigns IDs to the worker's snapshot transfers. It also limits the number of outgoing and of
/// paused transfers, and the bytes sent per tick.
struct SnapshotBudget: Sendable {
  private enum Use: Sendable { case incoming, outgoing, paused }

  /// The receiver of an outgoing snapshot, and the snapshot's estimated size.
  typealias Load = (node: NodeID, bytes: Int)

  private let limits: (outgoing: Int, paused: Int)
  private var nextTransfer: UInt64
  private var bytesLeft = 0
  /// The replica that owns each transfer.
  private var owners: [(id: TransferID, replica: ReplicaHandle, use: Use, load: Load?)] = []

  /// `firstTransfer` must be random, so that IDs from before a restart of this node are not reused.
  init(firstTransfer: UInt64, workers: WorkerLayout = WorkerLayout()) {
    nextTransfer = firstTransfer
    limits = (
      workers.share(of: CPLimits.outgoingSnapshots), workers.share(of: CPLimits.pausedSnapshots)
    )
  }

  var hasTransfers: Bool { owners.contains { $0.use != .paused } }

  func maySend(_ load: Load) -> Bool {
    let sending = owners.filter { $0.use == .outgoing }.compactMap(\.load)
    let bytes = sending.reduce(0) { $0 + ($1.node == load.node ? $1.bytes : 0) }
    return sending.count < limits.outgoing
      && (bytes == 0 || load.bytes == 0 || bytes + load.bytes <= CPLimits.snapshotBytesPerNode)
  }

  mutating func open(_ replica: ReplicaHandle, sending load: Load?) -> TransferID {
    let isOutgoing = load != nil
    nextTransfer += 1
    let id = TransferID(nextTransfer)
    if !isOutgoing { owners.removeAll { $0.replica == replica && $0.use == .incoming } }
    owners.append((id, replica, isOutgoing ? .outgoing : .incoming, load))
    return id
  }

  /// Marks a transfer as paused. Returns false if the limit on paused transfers has been reached.
  mutating func tryPause(_ id: TransferID) -> Bool {
    guard owners.count(where: { $0.use == .paused }) < limits.paused else {
      return false
    }
    setUse(of: id, to: .paused)
    return true
  }

  mutating func resumed(_ id: TransferID) { setUse(of: id, to: .outgoing) }

  private mutating func setUse(of id: TransferID, to use: Use) {
    for at in owners.indices where owners[at].id == id { owners[at].use = use }
  }

  mutating func closed(_ id: TransferID) { owners.removeAll { $0.id == id } }
  /// Forgets all incoming and outgoing transfers of a removed replica.
  mutating func closed(of replica: ReplicaHandle) { owners.removeAll { $0.replica == replica } }

  func owner(of id: TransferID) -> ReplicaHandle? { owners.first { $0.id == id }?.replica }

  /// Allows `bytes` of snapshot data to be sent until the next refill. If the previous period
  /// exceeded its budget, the excess is deducted. That can happen because one chunk may be larger
  /// than a period's budget.
  mutating func refill(_ bytes: Int) { bytesLeft = min(bytes, bytesLeft + bytes) }

  /// Charges `bytes` to the budget. Returns false if the budget is exhausted; the caller must then
  /// wait for a refill. The last chunk may exceed the budget.
  mutating func trySpend(_ bytes: Int) -> Bool {
    guard bytesLeft > 0 else { return false }
    bytesLeft -= bytes
    return true
  }
}
