internal import KVBase
internal import KVCommand
internal import KVLog
internal import KVRaft
internal import KVWire

/// Identifies one replica of one group in messages.
struct ReplicaIdentity: Hashable, Sendable {
  let group: GroupID
  let id: ReplicaID
}

/// The state that the engines of a shard share: node status from the host, tables of in-flight
/// operations, and the buffers of the current event loop iteration. It is passed to an engine with
/// every input.
struct ShardContext: Sendable {
  let node: NodeID
  let linearizableReads: NodeConfiguration.LinearizableReads
  let electionTimeout: TimeAmount
  /// The apply backlog limit of one group, in bytes; see `Limits.backlogBytes`.
  let backlogLimit: Int

  /// Node status, kept up to date by the host.
  var peers = PeerTable()
  var isUnderPressure = false
  var isDiskStalled = false
  var isShuttingDown = false
  /// Total bytes of entries received from leaders but not yet applied, over all local replicas.
  var backlogBytes = 0

  var log = LogBatch()
  /// Bytes submitted to the log but not yet durable. This excludes the records still in `log`.
  var inFlightLogBytes = 0
  var uncommitted = UncommittedBytes()
  var applyBudget = ApplyBudget()
  var readBudget = ReadBudget()
  var reads = OpenReads()
  var logReads = OpenLogReads()
  var snapshots: SnapshotBudget
  var receiveBudget = ReceiveBudget()
  /// Saga entries to deliver at the end of this event loop iteration.
  var sagaOutbox: [SagaOutboxEntry] = []
  /// The cluster map that the local meta group replica last applied; `nil` once
  /// `Shard.takeAppliedMap` has taken it.
  var appliedMap: ClusterMap?
  #if PlantedFaults
    var plantedFault: PlantedFault?
  #endif
  /// The outputs of the Raft core that is currently being stepped. The buffer is reused and is
  /// empty between steps.
  var raftOutputs = RaftOutputs()

  /// Sends a message to another replica of the group. If its node is unreachable, the message is
  /// dropped, as it could be on any network.
  func send(
    _ body: PeerMessage.Body, term: Term, from own: ReplicaIdentity, to: ReplicaID,
    _ outputs: inout NodeOutputs
  ) {
    guard let connection = peers.connection(to: to.node) else { return }
    outputs.peerFrames.append(
      .group(PeerMessage(group: own.group, from: own.id, to: to, term: term, body: body)),
      on: connection)
  }

  /// Planted fault: whether an interrupted snapshot transfer may be continued with a different
  /// snapshot.
  var mixesSnapshots: Bool {
    #if PlantedFaults
      return plantedFault == .snapshotsMixed
    #else
      return false
    #endif
  }

  /// Whether the log records that are waiting to become durable have reached their memory limit.
  var isLogFull: Bool { log.bytes + inFlightLogBytes >= Limits.undurableBytes }

  /// Returns the error for an overloaded component. `what` names the component, such as "state
  /// store".
  func overloaded(_ what: String) -> Failure {
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "node \(node.rawValue) is overloaded (\(what)); retry later",
      retryAfter: .milliseconds(50))
  }
}

/// The log reads that the driver is executing, by number.
struct OpenLogReads: Sendable {
  enum Purpose: Sendable {
    /// The read is for a follower that needs entries that are no longer in memory.
    case replicate
    case apply(through: LogIndex)
  }

  struct Read: Sendable {
    var replica: ReplicaHandle
    var from: LogIndex
    var purpose: Purpose
  }

  private var nextNumber: UInt64 = 0
  /// Never iterated, because dictionary order is not deterministic.
  private var open: [UInt64: Read] = [:]

  mutating func begin(_ read: Read) -> UInt64 {
    nextNumber += 1
    open[nextNumber] = read
    return nextNumber
  }

  mutating func finish(_ number: UInt64) -> Read? { open.removeValue(forKey: number) }
}

/// Assigns IDs to the shard's snapshot transfers. It also limits the number of outgoing and of
/// paused transfers, and the bytes sent per tick.
struct SnapshotBudget: Sendable {
  private enum Use: Sendable { case incoming, outgoing, paused }

  private var nextTransfer: UInt64
  private var bytesLeft = 0
  /// The replica that owns each transfer.
  private var owners: [(id: TransferID, replica: ReplicaHandle, use: Use)] = []

  /// `firstTransfer` must be random, so that IDs from before a restart of this node are not reused.
  init(firstTransfer: UInt64) { nextTransfer = firstTransfer }

  var maySend: Bool { owners.count { $0.use == .outgoing } < Limits.outgoingSnapshots }

  mutating func open(_ replica: ReplicaHandle, isOutgoing: Bool) -> TransferID {
    nextTransfer += 1
    let id = TransferID(nextTransfer)
    if !isOutgoing { owners.removeAll { $0.replica == replica && $0.use == .incoming } }
    owners.append((id, replica, isOutgoing ? .outgoing : .incoming))
    return id
  }

  /// Marks a transfer as paused. Returns false if the limit on paused transfers has been reached.
  mutating func tryPause(_ id: TransferID) -> Bool {
    guard owners.count(where: { $0.use == .paused }) < Limits.pausedSnapshots else { return false }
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
