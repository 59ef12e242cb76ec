internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract

/// Sends a holder's durable writes to the replicas of the current map. Each partition has a queue
/// of its own, so an unreachable one delays no other. A write keeps its version, so it can be sent
/// to any number of replicas.
///
/// After a timeout, only the oldest write goes to the next replica, because the link may just be
/// slow. The others follow to the replica that responds.
struct HeldDeliveries: Sendable {
  /// A partition starts no further delivery beyond this many, or beyond its share of this size.
  private static let windowWrites = 64
  private static let windowBytes = 1 << 20
  /// The timeout doubles with each attempt.
  private static let timeout = TimeAmount.milliseconds(100)
  private static let longestTimeout = TimeAmount.milliseconds(1600)

  private struct Delivery: Sendable {
    let write: HeldWrite
    /// The replica that has got the last attempt.
    var node: NodeID?
    var attempts = 0
  }

  private struct Queue: Sendable {
    var nodes: [NodeID] = []
    var target: NodeID?
    var waiting = RingQueue<HybridTime>(limit: .max)
    var inFlight: [Delivery] = []
    var timeout = HeldDeliveries.timeout
    var retryAt = Instant.zero

    func connected(given status: NodeStatus) -> [NodeID] {
      nodes.filter { $0 == status.node || status.peers.connection(to: $0) != nil }
    }

    mutating func send(
      upTo limit: Int, from table: borrowing HeldTable, using shared: inout APSharedState,
      given status: NodeStatus
    ) {
      let now = shared.now.instant
      let nodes = connected(given: status)
      guard !nodes.isEmpty else { return }
      inFlight = inFlight.filter { table[$0.write.version.time] != nil }
      var position = nodes.firstIndex { $0 == target } ?? 0
      if !inFlight.isEmpty, now >= retryAt + status.peers.network.delay {
        position = (position + 1) % nodes.count
        timeout = min(timeout * 2, HeldDeliveries.longestTimeout)
        inFlight[0].node = nil
      }
      if inFlight.first?.node == nil { retryAt = now + timeout }
      target = nodes[position]
      var bytes = inFlight.reduce(0) { $0 + $1.write.record.size }
      while inFlight.count < windowWrites, bytes < limit, let time = waiting.popFirst() {
        guard let write = table[time]?.write else { continue }
        inFlight.append(Delivery(write: write))
        bytes += write.record.size
      }
      let due = inFlight.indices.prefix(timeout > HeldDeliveries.timeout ? 1 : .max)
      for at in due where inFlight[at].node != target {
        let write = inFlight[at].write
        inFlight[at].node = target
        inFlight[at].attempts += 1
        let isNew = inFlight[at].attempts == 1 && table[write.version.time]?.isAcknowledged == false
        shared.send(.deliver(write, mayRefuse: isNew), to: nodes[position])
      }
    }
  }

  /// Indexed by partition.
  private var queues: [Queue] = []
  /// The partitions whose queues may have writes.
  private var active: [Int] = []
  /// Whether `send` may have work.
  private(set) var isDue = false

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
    isDue = true
  }

  func hasConnectedReplica(for write: HeldWrite, given status: NodeStatus) -> Bool {
    !queues[Int(write.partition.rawValue)].connected(given: status).isEmpty
  }

  /// Ends a delivery. Returns false if it was not in flight, as for a repeated response. A refusal
  /// counts only after a single attempt, because another one may have succeeded.
  mutating func finish(_ write: HeldWrite, on node: NodeID, isRefused: Bool, now: Instant) -> Bool {
    let at = Int(write.partition.rawValue)
    guard at < queues.count,
      let position = queues[at].inFlight.firstIndex(where: { $0.write.version == write.version }),
      !isRefused || queues[at].inFlight[position].attempts == 1
    else { return false }
    queues[at].inFlight.remove(at: position)
    isDue = true
    // The progress of later writes must not postpone the retry of the oldest one.
    guard position == 0 else { return true }
    if queues[at].timeout > Self.timeout { queues[at].target = node }
    queues[at].timeout = Self.timeout
    queues[at].retryAt = now + Self.timeout
    return true
  }

  mutating func tick() { isDue = !active.isEmpty }

  mutating func send(
    from table: borrowing HeldTable, using shared: inout APSharedState, given status: NodeStatus
  ) {
    isDue = false
    for at in active {
      queues[at].send(
        upTo: Self.windowBytes / active.count, from: table, using: &shared, given: status)
    }
    active = active.filter { !queues[$0].inFlight.isEmpty || !queues[$0].waiting.isEmpty }
  }
}
