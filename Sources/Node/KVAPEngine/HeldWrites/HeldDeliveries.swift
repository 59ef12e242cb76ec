internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract

/// Sends a holder's durable writes to the replicas of the current map. Each partition has a queue
/// of its own, so an unreachable one delays no other. A write keeps its version, so it can be sent
/// to any number of replicas.
struct HeldDeliveries: Sendable {
  /// A partition starts no further delivery beyond this many or this size.
  private static let windowWrites = 64
  private static let windowBytes = 256 << 10
  /// The time without progress after which the next replica gets the writes in flight. It doubles
  /// with each attempt.
  private static let timeout = TimeAmount.milliseconds(100)
  private static let longestTimeout = TimeAmount.milliseconds(1600)

  private struct Queue: Sendable {
    var nodes: [NodeID] = []
    /// Selects one of the connected nodes, and rises with each retry.
    var target = 0
    var waiting = RingQueue<HybridTime>(limit: .max)
    var inFlight: [HeldWrite] = []
    var timeout = HeldDeliveries.timeout
    var retryAt = Instant.zero
  }

  /// Indexed by partition.
  private var queues: [Queue] = []
  /// The partitions whose queues may have writes.
  private var active: [Int] = []

  mutating func update(_ map: ClusterMap) {
    for (at, set) in map.replicaSets.dropFirst().enumerated() {
      if at == queues.count { queues.append(Queue()) }
      queues[at].nodes = map.members.live(of: set.voters).map(\.node)
    }
  }

  mutating func add(_ write: HeldWrite) {
    let at = Int(write.partition.rawValue)
    while queues.count <= at { queues.append(Queue()) }
    if !active.contains(at) { active.append(at) }
    queues[at].waiting.append(write.version.time)
  }

  /// Ends a delivery. Returns false if it was not in flight, as for a repeated response.
  mutating func finish(_ write: HeldWrite, now: Instant) -> Bool {
    let at = Int(write.partition.rawValue)
    guard at < queues.count,
      let position = queues[at].inFlight.firstIndex(where: { $0.version == write.version })
    else { return false }
    queues[at].inFlight.remove(at: position)
    queues[at].timeout = Self.timeout
    // The progress of later writes must not postpone the retry of the oldest one.
    if position == 0 { queues[at].retryAt = now + Self.timeout }
    return true
  }

  /// Returns the replica that gets a partition's next write, or `nil` if none is connected.
  func target(of partition: PartitionID, given status: NodeStatus) -> NodeID? {
    let at = Int(partition.rawValue)
    let nodes = queues[at].nodes.filter {
      $0 == status.node || status.peers.connection(to: $0) != nil
    }
    return nodes.isEmpty ? nil : nodes[queues[at].target % nodes.count]
  }

  mutating func send(
    from table: borrowing HeldTable, using shared: inout APSharedState, given status: NodeStatus
  ) {
    let now = shared.now.instant
    for at in active {
      let isOverdue = !queues[at].inFlight.isEmpty && now >= queues[at].retryAt
      if isOverdue {
        queues[at].inFlight = queues[at].inFlight.filter { table[$0.version.time] != nil }
        queues[at].target += 1
        queues[at].timeout = min(queues[at].timeout * 2, Self.longestTimeout)
      }
      let sent = isOverdue ? 0 : queues[at].inFlight.count
      if sent == 0 { queues[at].retryAt = now + queues[at].timeout }
      guard let node = target(of: PartitionID(UInt16(at)), given: status) else { continue }
      var bytes = queues[at].inFlight.reduce(0) { $0 + $1.record.size }
      while queues[at].inFlight.count < Self.windowWrites, bytes < Self.windowBytes,
        let time = queues[at].waiting.popFirst()
      {
        guard let write = table[time]?.write else { continue }
        queues[at].inFlight.append(write)
        bytes += write.record.size
      }
      for write in queues[at].inFlight[sent...] { shared.send(.deliver(write), to: node) }
    }
    active = active.filter { !queues[$0].inFlight.isEmpty || !queues[$0].waiting.isEmpty }
  }
}
