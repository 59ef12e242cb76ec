internal import KVBase
internal import KVCommand
internal import KVNodeContract

/// Collects the digests of one comparison on the group's leader. It polls the replicas, and gives
/// up on those that are unreachable or make no progress. The same queries show when the replicas
/// that a verdict names have applied it.
struct ComparisonRound: Sendable {
  private struct Awaited: Sendable {
    let id: ReplicaID
    var progress: UInt64?
    var progressedAt: Instant
  }

  /// The leader's term. The entry at the comparison's index is the digest entry only in this term.
  let term: Term
  var isUrgent: Bool
  private(set) var comparison: StateComparison
  private var awaited: [Awaited]
  private let startedAt: Instant
  private var nextPoll: Instant

  init(_ comparison: StateComparison, term: Term, isUrgent: Bool, now: Instant) {
    self.comparison = comparison
    self.term = term
    self.isUrgent = isUrgent
    awaited = comparison.replicas.map { Awaited(id: $0.id, progressedAt: now) }
    startedAt = now
    nextPoll = now
  }

  var isComplete: Bool { awaited.isEmpty }

  /// Returns the queries to send now. The interval grows with the duration of the round.
  mutating func poll(from own: ReplicaID, isUrgent: Bool, _ status: NodeStatus, now: Instant)
    -> [VerificationMessage]
  {
    guard now >= nextPoll else { return [] }
    let interval = TimeAmount(nanoseconds: (now - startedAt).nanoseconds / 4)
    nextPoll = now + min(interval, VerificationLimits.longestPollInterval)
    awaited.removeAll {
      now - $0.progressedAt >= VerificationLimits.stallTimeout
        || $0.id.node != status.node && status.peers.connection(to: $0.id.node) == nil
    }
    let query = VerificationMessage.Body.query(
      comparison.group, comparison.index, isUrgent: isUrgent)
    return awaited.map { VerificationMessage(from: own, to: $0.id, body: query) }
  }

  /// Ignores a response about another entry.
  mutating func receive(
    _ digest: VerificationMessage.DigestStatus, at entry: (GroupID, LogIndex),
    from replica: ReplicaID, now: Instant
  ) {
    guard entry == (comparison.group, comparison.index),
      let at = awaited.firstIndex(where: { $0.id == replica })
    else { return }
    switch digest {
    case .pending(let progress):
      if awaited[at].progress != progress { awaited[at].progressedAt = now }
      awaited[at].progress = progress
    case .done(let digest):
      awaited.remove(at: at)
      guard let listed = comparison.replicas.firstIndex(where: { $0.id == replica }) else { return }
      comparison.replicas[listed].digest = digest
    case .unavailable: awaited.remove(at: at)
    }
  }
}
