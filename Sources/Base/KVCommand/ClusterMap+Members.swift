package import KVBase

/// Adding, removing and replacing members.
extension ClusterMap {
  /// Whether replicas are moving, or a membership change still requires them to move.
  package var isChangingMembers: Bool {
    members.contains(where: \.isLeaving) || replicaSets.contains { $0.move != nil }
      || members.contains { member in
        member.firstMove > 0
          && (replicaSets.contains { $0.hasLostReplica(member) }
            || replicaSets.first?.replica(on: member.node) == nil)
      }
  }

  mutating func add(_ member: MemberRecord) -> CommandResult {
    if let known = self.member(member.node) {
      // Accept a repeated request, as long as no data directory is recorded for the node.
      return known.directoryID == 0 && known.address == member.address
        ? .done : .memberRefused(.exists)
    }
    guard members.count < Limits.nodes else { return .memberRefused(.tooMany) }
    var new = MemberRecord(
      node: member.node, directoryID: 0, address: member.address, zone: member.zone)
    new.firstMove = lastMove + 1
    members.append(new)
    members.sort { $0.node < $1.node }
    advanceEpoch()
    return .done
  }

  mutating func remove(_ node: NodeID) -> CommandResult {
    guard members.contains(where: { $0.node != node && !$0.isLeaving }) else {
      return .memberRefused(.last)
    }
    return setState(of: node, to: .leaving)
  }

  mutating func setState(of node: NodeID, to state: MemberRecord.State) -> CommandResult {
    guard let at = members.firstIndex(where: { $0.node == node }) else {
      return .memberRefused(.unknown)
    }
    guard members[at].state != state else { return .done }
    members[at].state = state
    advanceEpoch()
    return .done
  }

  /// Declares the node's data directory with this ID lost. Does nothing if the node has a different
  /// ID by now, so that a repeated command cannot declare the replacement directory lost too.
  mutating func replace(_ node: NodeID, _ directoryID: UInt64) -> CommandResult {
    guard let at = members.firstIndex(where: { $0.node == node }) else {
      return .memberRefused(.unknown)
    }
    guard members[at].directoryID == directoryID, directoryID != 0 else { return .done }
    members[at].declareDiskLost(firstMove: lastMove + 1)
    advanceEpoch()
    return .done
  }

  mutating func deleteMember(_ node: NodeID) -> CommandResult {
    guard let member = member(node), canDelete(member) else { return .done }
    members.removeAll { $0.node == node }
    advanceEpoch()
    return .done
  }

  /// Whether the member can be deleted from the cluster map: it must be leaving, and no group may
  /// still need its vote, because a deleted member is fenced.
  ///
  /// A replica that a move added can vote until the group's latest move completes. This holds even
  /// if the move that added the replica was aborted.
  package func canDelete(_ member: MemberRecord) -> Bool {
    guard member.isLeaving, !holdsPartition(member.node), let meta = replicaSets.first else {
      return false
    }
    let voting = meta.voters + replicaSets.flatMap { $0.move?.leaving ?? [] }
    return meta.move == nil && !voting.contains { $0.node == member.node }
  }

  package func holdsPartition(_ node: NodeID) -> Bool {
    replicaSets.dropFirst().contains {
      $0.nodes.contains(node) || $0.move?.replica(on: node) != nil
    }
  }
}

extension ReplicaSet {
  /// Whether one of the replicas was on a disk of `member` that was declared lost.
  package func hasLostReplica(_ member: MemberRecord) -> Bool {
    (voters + learners).contains { member.hasLost($0) }
  }
}
