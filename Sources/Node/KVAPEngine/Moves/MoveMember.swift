internal import KVBase
internal import KVCommand
internal import KVState

/// A replica's role in a move of its partition. The replica *joins* an epoch (version) of the
/// replica set: it stores the epoch durably, and from then on ignores coordinators with an older
/// epoch.
///
/// The replica also joins the epoch that ends a move, before it takes part in an anti-entropy round
/// of that epoch. Such a round raises the stable time without the replicas that have left. They may
/// lack records below that time, so they must never adopt it. A replica that has joined no longer
/// communicates with them, even if it restarts with an older cluster map. The same holds for the
/// epoch that starts when a replica is declared lost.
struct MoveMember: Sendable {
  /// Delay before the replica starts to reject coordinators that use the previous replica set. It
  /// gives other nodes time to receive the cluster map, so that their operations in progress are
  /// not disrupted.
  private static let grace = TimeAmount.milliseconds(200)

  private var epoch = Epoch(0)
  private var epochSeenAt = Instant.zero
  private var isJoinRequested = false
  private var joined: (epoch: Epoch, since: HybridTime)?

  /// Returns the replica set epoch that the replica should now record in its log, if any.
  mutating func join(_ set: QuorumSet, joined: Epoch, now: Instant) -> Epoch? {
    guard Self.isDue(set, joined: joined) else { return nil }
    if epoch != set.epoch {
      epoch = set.epoch
      epochSeenAt = now
      isJoinRequested = false
    }
    guard !isJoinRequested, now - epochSeenAt >= Self.grace else { return nil }
    isJoinRequested = true
    return epoch
  }

  static func isDue(_ set: QuorumSet, joined: Epoch) -> Bool {
    guard !set.isCopying, joined < set.epoch else { return false }
    return set.stage == .announced || set.stage == .joint
      || !takesPart(in: set.epoch, joined: joined)
  }

  /// Whether a replica may take part in anti-entropy rounds of the replica set `epoch`. It must
  /// have durably adopted that epoch or a later one (`joined`). The first epoch needs no such
  /// record, because no replica was left out of it.
  static func takesPart(in epoch: Epoch, joined: Epoch) -> Bool {
    joined >= epoch || epoch <= Epoch(1)
  }

  /// Returns the replica's progress in the move. `clock` is the node's hybrid clock, which is above
  /// every version that the replica has accepted.
  mutating func progress(_ status: APStatus, clock: HybridTime) -> APMoveProgress {
    let since = joined.flatMap { $0.epoch == status.joined ? $0.since : nil } ?? clock
    joined = (status.joined, since)
    return APMoveProgress(joined: status.joined, since: since, stable: status.stable)
  }
}
