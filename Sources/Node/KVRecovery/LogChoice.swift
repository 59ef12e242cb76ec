package import KVBase

/// A survivor's replica of one Raft group.
struct SurvivingLog: Sendable {
  /// The survivor's position in the list of survivors.
  var survivor: Int
  var node: NodeID
  var outline: LogOutline
  /// The last entry that the replica knows to be committed.
  var committed: LogIndex
  /// False if the cluster has replaced the directory, or has removed the node.
  var isMember = true
  /// Whether the replica's state is known to be wrong. Its log is intact.
  var isQuarantined = false

  /// Whether this log agrees with the entries that `other` knows to be committed.
  fileprivate func includesCommitted(of other: SurvivingLog) -> Bool {
    other.committed < outline.baseIndex
      || outline.term(at: other.committed) == other.outline.term(at: other.committed)
  }
}

/// The log from which a Raft group is recovered.
package struct LogChoice: Hashable, Sendable {
  /// The survivors that supply the state and the log. They differ if the best log belongs to a
  /// quarantined replica.
  let survivor: Int
  let logSurvivor: Int
  /// Whether the state is quarantined, because no other one has survived.
  package let isQuarantined: Bool
  package let node: NodeID
  package let lastIndex: LogIndex
  /// The number of entries at the end of the log that no survivor knows to be committed. They are
  /// applied too, because a lost leader may have acknowledged them.
  package let unconfirmedEntries: UInt64
  /// Whether every majority of the voters includes a survivor. The log then has every acknowledged
  /// write.
  package let isComplete: Bool

  /// The last entry that a survivor knows to be committed.
  var confirmedIndex: LogIndex { LogIndex(lastIndex.rawValue - unconfirmedEntries) }

  /// Chooses the most up-to-date log: by last term, then by last index (Raft paper §5.4.1). Returns
  /// `nil` if no survivor has an entry.
  init?(among replicas: [SurvivingLog]) {
    let all = replicas.filter { $0.outline.lastIndex > .zero }
    let usable = all.filter { !$0.isQuarantined }
    func state(for log: SurvivingLog) -> SurvivingLog? {
      guard log.isQuarantined, !usable.isEmpty else { return log }
      return usable.first { $0.committed >= log.outline.baseIndex && log.includesCommitted(of: $0) }
    }
    let logs = all.filter { state(for: $0) != nil }
    // A deposed leader can have the highest term although its entries were overwritten (Raft paper,
    // figure 8).
    let valid = logs.filter { log in logs.allSatisfy(log.includesCommitted) }
    let best = (valid.isEmpty ? logs : valid).max {
      ($0.outline.lastTerm, $0.outline.lastIndex) < ($1.outline.lastTerm, $1.outline.lastIndex)
    }
    guard let best, let state = state(for: best) else { return nil }
    survivor = state.survivor
    logSurvivor = best.survivor
    isQuarantined = state.isQuarantined
    node = best.node
    lastIndex = best.outline.lastIndex
    let committed = logs.filter(best.includesCommitted).map(\.committed).max() ?? .zero
    unconfirmedEntries = lastIndex.rawValue - committed.rawValue
    isComplete = Self.coversEveryMajority(logs, of: best.outline.configuration.configuration)
  }

  private static func coversEveryMajority(
    _ logs: [SurvivingLog], of configuration: GroupConfiguration
  ) -> Bool {
    let all = Set(
      configuration.voters + configuration.outgoing + configuration.learners)
    // A node with two replicas is replacing a lost disk, and its log belongs to the new replica.
    let nodes = logs.filter { log in log.isMember && all.count { $0.node == log.node } == 1 }
      .map(\.node)
    // A joint configuration may be uncommitted, so the outgoing voters alone may have committed.
    return [configuration.voters, configuration.outgoing].allSatisfy { voters in
      voters.count { !nodes.contains($0.node) } <= voters.count / 2
    } && !configuration.voters.isEmpty
  }
}
