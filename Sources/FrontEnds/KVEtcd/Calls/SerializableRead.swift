internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVLoop
internal import KVWire

/// Repeats a stale read until a replica responds that has reached the port's `ReturnedRevisions`.
///
/// The leader has always reached them, so the second attempt is linearizable. The attempts then
/// alternate between the replicas and the leader, so that the read also succeeds without a leader.
/// A read can be large, so after one lagging reply the replicas are asked only for their revision.
enum SerializableRead {
  /// Makes a single attempt if `options` are not those of a stale read. `head` reads the
  /// keyspace's revision. The attempts end when the task is cancelled.
  static func run(
    _ options: CallOptions, after returned: ReturnedRevisions,
    head: (CallOptions) async -> Outcome, attempt: (CallOptions) async -> Outcome
  ) async -> Outcome {
    guard options.consistency == .stale else { return await attempt(options) }
    let mark = returned.mark
    let deadline = SystemClock.instant() + options.timeout
    var options = options
    // A port that has just started does not know the revisions that it returned before.
    var attemptsUntilLeader = mark.revision == 0 ? 0 : 1
    var hasLagged = false
    while true {
      if attemptsUntilLeader == 0 {
        if let outcome = await askLeader(options, returned, attempt) { return outcome }
        attemptsUntilLeader = EtcdLimits.replicaAttempts
      } else {
        var outcome = hasLagged ? await head(options) : await attempt(options)
        if hasLagged, !mark.isAhead(of: outcome), case .applied(_, let receipt) = outcome {
          // Another stale read could reach the lagging replica again.
          var recent = options
          recent.consistency = .session
          recent.after = receipt.index
          outcome = await attempt(recent)
        }
        guard mark.isAhead(of: outcome) else { return outcome }
        hasLagged = true
        options.rotatesReplicas = true
        attemptsUntilLeader -= 1
      }
      let now = SystemClock.instant()
      guard now < deadline, !Task.isCancelled else { return .rejected(timeout) }
      options.timeout = deadline - now
    }
  }

  private static let timeout = Failure(
    .deadlineExceeded, .expired, notStarted: true, "no reachable replica is recent enough")

  /// Returns `nil` if no leader has served the read.
  private static func askLeader(
    _ options: CallOptions, _ returned: ReturnedRevisions, _ attempt: (CallOptions) async -> Outcome
  ) async -> Outcome? {
    var options = options
    options.consistency = nil
    options.timeoutIfBusy = nil
    let half = TimeAmount(nanoseconds: options.timeout.nanoseconds / 2 + 1)
    options.timeout = min(EtcdLimits.leaderAttempt, half)
    options.timeoutIfDistant = half
    let mark = returned.mark
    let outcome = await attempt(options)
    guard case .applied(.history(let reply), _) = outcome else {
      return EtcdError(outcome).code == .unavailable ? nil : outcome
    }
    if mark.isAhead(of: outcome) { returned.lower(to: reply, since: mark) }
    return outcome
  }
}
