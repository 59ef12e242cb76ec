internal import KVBase
internal import KVCommand
internal import KVState

/// A replica's part in a move of its partition: it *joins* a version of the replicas, durably, and
/// from then on heeds no coordinator that knows of less.
///
/// It also joins the version that ends a move, before it takes part in a round of that version.
/// Replicas that have left may lack records below that round's stable time, and must never take it
/// over. Whoever has joined talks to them no more, even with an older map after a crash.
struct MoveMember: Sendable {
  /// So long others may take to hear of the map: what they have begun by then is not disturbed.
  private static let grace = TimeAmount.milliseconds(200)

  private var epoch = Epoch(0)
  private var heardAt = Instant.zero
  private var isAsked = false
  private var joined: (epoch: Epoch, since: HybridTime)?

  /// The version to be joined now.
  mutating func join(_ set: QuorumSet, joined: Epoch, now: Instant) -> Epoch? {
    guard Self.isDue(set, joined: joined) else { return nil }
    if epoch != set.epoch {
      epoch = set.epoch
      heardAt = now
      isAsked = false
    }
    guard !isAsked, now - heardAt >= Self.grace else { return nil }
    isAsked = true
    return epoch
  }

  static func isDue(_ set: QuorumSet, joined: Epoch) -> Bool {
    guard !set.isFilling, joined < set.epoch else { return false }
    return set.stage == .announced || set.stage == .joint
      || !takesPart(in: set.epoch, joined: joined)
  }

  /// Whether a replica may take part in rounds of this version. One that has never joined any was
  /// never in a joint phase.
  static func takesPart(in epoch: Epoch, joined: Epoch) -> Bool {
    joined >= epoch || joined == Epoch(0)
  }

  /// `clock`: of this node, and above every version that it has taken.
  mutating func standing(_ status: QuorumStatus, clock: HybridTime) -> QuorumStanding {
    let since = joined.flatMap { $0.epoch == status.joined ? $0.since : nil } ?? clock
    joined = (status.joined, since)
    return QuorumStanding(joined: status.joined, since: since, stable: status.stable)
  }
}
