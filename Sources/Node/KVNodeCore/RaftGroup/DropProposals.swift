internal import KVBase

/// Keyspaces that were dropped: the leader of each group proposes an entry that deletes the group's
/// records of them. What is settled costs nothing: the sets are compared by their sizes.
///
/// The group may refuse one, since it can note no more ranges of dropped keyspaces. It is proposed
/// again when the group has noted others, which may have joined ranges.
struct DropProposals: Sendable {
  /// Dropped in this group's state.
  private var dropped: KeyspaceIDSet
  /// Proposed by this leader and not applied, in order.
  private var proposed: [(index: LogIndex, keyspace: KeyspaceID)] = []
  /// Both, and what was refused since `dropped` last changed.
  private var known: KeyspaceIDSet

  init(dropped: KeyspaceIDSet) {
    self.dropped = dropped
    known = dropped
  }

  /// Everything up to `index` is applied. `dropped`: what the group's state has now; `nil`: that
  /// has not changed.
  mutating func applied(through index: LogIndex, dropped: KeyspaceIDSet?) {
    if !proposed.isEmpty { proposed.removeAll { $0.index <= index } }
    guard let dropped else { return }
    self.dropped = dropped
    known = dropped
    for proposal in proposed { known.insert(proposal.keyspace) }
  }

  mutating func leadershipEnded() {
    proposed.removeAll()
    known = dropped
  }

  /// What is to be proposed now. `all` are those that the map has dropped; what is dropped here is
  /// among them.
  func due(_ all: KeyspaceIDSet) -> [KeyspaceID] {
    guard all.count > known.count else { return [] }
    return all.subtracting(known, limit: Limits.dropsInFlight - proposed.count)
  }

  mutating func noteProposed(_ keyspace: KeyspaceID, at index: LogIndex) {
    proposed.append((index, keyspace))
    known.insert(keyspace)
  }
}
