internal import KVBase
internal import KVNodeContract

/// Tracks which other replicas were sent the request of a read or scan, and when to retransmit it.
struct QueriedReplicas: Sendable {
  private var replicas = ReplicaList()
  /// Time after which a request without a response is presumed lost with its connection. Doubles
  /// with each retransmission.
  private var timeout: TimeAmount
  /// When to retransmit. `nil` until the first call of `dueForRetry` after a request was sent.
  private var repeatAt: Instant?

  init(timeout: TimeAmount) { self.timeout = timeout }

  var first: ReplicaID? { replicas.first }

  /// Selects up to `count` more reachable replicas, in read order from index `start`, wrapping
  /// around. Sick replicas come last. So do those that the failure detector suspects, because their
  /// connections may stay silent for seconds before they close.
  mutating func next(
    _ count: Int, of set: QuorumSet, startingAt start: Int = 0, _ peers: borrowing PeerTable
  ) -> ReplicaList {
    var next = ReplicaList()
    guard replicas.count < set.others.count else { return next }
    for step in 0..<2 * set.others.count where next.count < count {
      let replica = set.readOrder[(step + start) % set.others.count]
      guard !replicas.contains(replica), peers.connection(to: replica.node) != nil,
        step >= set.others.count
          || !peers.suspected.contains(replica.node) && !peers.sick.contains(replica.node)
      else { continue }
      replicas.append(replica)
      next.append(replica)
    }
    return next
  }

  /// If a retransmission is due, returns the queried replicas that are not in `answered`.
  mutating func dueForRetry(_ answered: [ReplicaID], delay: TimeAmount, now: Instant)
    -> [ReplicaID]
  {
    guard !replicas.isEmpty else { return [] }
    guard let due = repeatAt else {
      repeatAt = now + timeout
      return []
    }
    guard now >= due + delay else { return [] }
    timeout = timeout * 2
    repeatAt = now + timeout
    return replicas.filter { !answered.contains($0) }
  }
}
