internal import KVBase

/// The other replicas that were sent the question of a read or a scan.
struct AskedReplicas: Sendable {
  private var replicas: [ReplicaID] = []
  /// How long a question may be without an answer before it counts as lost with its connection;
  /// twice as long each time.
  private var patience: TimeAmount
  /// `nil`: nobody was asked that could have answered by the last tick.
  private var repeatAt: Instant?

  init(patience: TimeAmount) { self.patience = patience }

  /// So many more of those that are reached, in the order of the set, from `start` on and round.
  /// Those that the failure detector suspects come last: their links may be silent for seconds yet.
  mutating func next(
    _ count: Int, of set: QuorumSet, startingAt start: Int = 0, _ peers: borrowing PeerTable
  ) -> [ReplicaID] {
    var next: [ReplicaID] = []
    guard replicas.count < set.others.count else { return next }
    for step in 0..<2 * set.others.count where next.count < count {
      let replica = set.others[(step + start) % set.others.count]
      guard !replicas.contains(replica), peers.connection(to: replica.node) != nil,
        step >= set.others.count || !peers.suspected.contains(replica.node)
      else { continue }
      replicas.append(replica)
      next.append(replica)
    }
    return next
  }

  /// Those that are to be asked once more, since they are none of the `answered`.
  mutating func again(_ answered: [ReplicaID], now: Instant) -> [ReplicaID] {
    guard !replicas.isEmpty else { return [] }
    guard let due = repeatAt else {
      repeatAt = now + patience
      return []
    }
    guard now >= due else { return [] }
    patience = patience * 2
    repeatAt = now + patience
    return replicas.filter { !answered.contains($0) }
  }
}
