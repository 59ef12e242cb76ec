/// The timestamps ("stamps") that a leader has received from one follower. The leader echoes them
/// in heartbeats, so that the follower can bound the staleness of its state.
///
/// A stamp may be echoed once a majority has confirmed a heartbeat round that started after the
/// stamp arrived. That proves that no newer leader had committed anything when the stamp was
/// created. The leader also waits until it has committed an entry of its own term, so that its
/// commit index covers the commits of earlier leaders.
///
/// Two unconfirmed stamps are kept, the oldest and the newest. If only the newest were kept,
/// responses that arrive faster than rounds are confirmed would keep replacing it, and no stamp
/// would ever be echoed.
struct StampEcho: Sendable {
  private struct Received: Sendable {
    var stamp: FollowerStamp
    /// The latest heartbeat round that had started when the timestamp arrived. The timestamp may be
    /// echoed only after a majority has confirmed a later round.
    var round: UInt64
  }

  private var older: Received?
  private var newest: Received?
  /// The latest follower timestamp that the leader may echo.
  private(set) var confirmed: FollowerStamp?

  mutating func received(_ stamp: FollowerStamp, during round: UInt64) {
    if older == nil {
      older = Received(stamp: stamp, round: round)
    } else {
      newest = Received(stamp: stamp, round: round)
    }
  }

  /// Continues from the timestamps of shared heartbeats, which are at least as new as these.
  mutating func adopt(_ stamp: FollowerStamp, during round: UInt64, confirmed: FollowerStamp?) {
    older = Received(stamp: stamp, round: round)
    newest = nil
    self.confirmed = confirmed ?? self.confirmed
  }

  /// Records that a majority has confirmed the heartbeat rounds up to and including `round`.
  mutating func confirm(through round: UInt64) {
    while let first = older, first.round < round {
      confirmed = first.stamp
      older = newest
      newest = nil
    }
  }
}
