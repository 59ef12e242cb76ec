package import KVBase

/// An opaque timestamp from a follower's clock. The leader echoes it back, and only the follower
/// that created it can interpret it.
package struct FollowerStamp: Hashable, Sendable {
  package let rawValue: UInt64
  package init(rawValue: UInt64) { self.rawValue = rawValue }
  package init(_ time: Instant, offset: UInt64) { rawValue = time.nanoseconds &+ offset }
}

/// Tracks the latest time, on the local clock, at which a replica's state is known to have been up
/// to date. Stale reads with a maximum age use it. A leader derives the time from its confirmed
/// heartbeat rounds, and a follower from echoed stamps.
///
/// A follower answers its leader's heartbeats with a stamp. The leader echoes the stamp with its
/// commit index once a majority has confirmed a round that started after the stamp arrived
/// (`StampEcho`). So no replica had committed beyond that index when the stamp was created, and a
/// state that has applied the index is as fresh as the stamp. This holds regardless of network
/// delays and process pauses, because nothing is inferred from a message's arrival time
/// (etcd#20418).
///
/// A stamp is the clock value plus a random offset that is chosen at each start. This keeps a stamp
/// from before a restart, when the clock had a different origin, from being taken for a current
/// one.
struct Freshness: Sendable {
  private let offset: UInt64
  private let startedAt: Instant
  private var reached: Instant?
  /// A commit index that is waiting to be applied, and the time at which it was current. A newer
  /// pair replaces it only after it has been applied. Otherwise a follower that always lags
  /// slightly would never learn how fresh its state is.
  private var next: (commit: LogIndex, at: Instant)?

  init(offset: UInt64, now: Instant) {
    self.offset = offset
    startedAt = now
  }

  func stamp(at now: Instant) -> FollowerStamp { FollowerStamp(now, offset: offset) }

  /// Records that the leader's commit index was at most `leaderCommit` when this replica created
  /// the timestamp `stamp`. Ignores a timestamp from before this replica started or from the
  /// future.
  mutating func note(
    leaderCommit: LogIndex, asOf stamp: FollowerStamp, applied: LogIndex, now: Instant
  ) {
    let time = Instant(nanoseconds: stamp.rawValue &- offset)
    guard time >= startedAt, time <= now else { return }
    note(commit: leaderCommit, at: time, applied: applied)
  }

  /// Records that the group's commit index was at most `commit` at `time` on the local clock.
  mutating func note(commit: LogIndex, at time: Instant, applied: LogIndex) {
    if let waiting = next {
      guard waiting.commit <= applied else { return }
      reached = max(reached ?? .zero, waiting.at)
    }
    next = (commit, time)
  }

  func asOf(applied: LogIndex) -> Instant? {
    guard let next, next.commit <= applied else { return reached }
    return max(reached ?? .zero, next.at)
  }
}
