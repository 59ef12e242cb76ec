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

  /// Whether the data directory was declared lost or belongs to a deleted member. No later cluster
  /// map admits it again.
  package func isBanned(_ directoryID: UInt64, of node: NodeID) -> Bool {
    member(node)?.lostDirectoryIDs.contains(directoryID) ?? false
      || removedDirectoryIDs.contains(directoryID) && !ClusterMapFault.removedDiskAdmitted.isPlanted
  }

  /// Returns the number of partitions that may have no replica except the one on `node`. They could
  /// never be rebuilt without that node's disk.
  package func soleCopies(on node: NodeID) -> Int {
    replicaSets.dropFirst().count { set in
      if members.live(of: set.voters).map(\.node) == [node] { return true }
      // The group may have switched to the only voter of its move, or of a superseded one, without
      // having reported it yet. A superseded move's voter may also be a voter of the current move.
      guard replication == 1 || version.rules.protectsReadyMoves, let move = set.move,
        move.stage == .ready
      else {
        return false
      }
      let alone =
        set.voters.count == 1
        ? move.voters + move.leaving : (move.voters.count == 1 ? move.voters : [])
      return members.live(of: alone).contains { $0.node == node }
    }
  }

  /// Returns the reason to refuse a new member that has no zone, if other members have one. It
  /// would count as a further zone, and receive replicas accordingly.
  package func zoneProblem(ofJoining new: MemberRecord) -> String? {
    guard new.zone.isEmpty, member(new.node) == nil,
      members.contains(where: { !$0.zone.isEmpty && !$0.isLeaving })
    else { return nil }
    return "node \(new.node.rawValue) has no zone, but the cluster's nodes have zones: give the new"
      + " node its zone with --zone"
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

  mutating func setZone(of node: NodeID, to zone: String) -> CommandResult {
    guard let at = members.firstIndex(where: { $0.node == node }) else {
      return .memberRefused(.unknown)
    }
    guard members[at].zone != zone else { return .done }
    members[at].zone = zone
    // A new move number causes the leaders to be chosen again, even if no replica has to move.
    if gatheringZone != nil { lastMove += 1 }
    advanceEpoch()
    return .done
  }

  /// Declares the node's data directory with this ID lost. Does nothing if the node has a different
  /// ID by now, so that a repeated command cannot declare the replacement directory lost too.
  ///
  /// The ID 0 stands for a founder that has never registered. Its replicas then count as lost, so
  /// that moves no longer wait for them.
  mutating func replace(_ node: NodeID, _ directoryID: UInt64) -> CommandResult {
    guard let at = members.firstIndex(where: { $0.node == node }) else {
      return .memberRefused(.unknown)
    }
    guard members[at].directoryID == directoryID, !members[at].isExpected,
      directoryID != 0 || version.rules.checksLostDisks
    else { return .done }
    if version.rules.checksLostDisks, soleCopies(on: node) > 0 { return .memberRefused(.last) }
    advanceEpoch()
    // At version 1, declaring a disk lost starts no epoch of the ap replica sets.
    if version.rules.checksLostDisks { startEpoch(without: node) }
    members[at].declareDiskLost(firstMove: lastMove + 1)
    return .done
  }

  /// Starts a new epoch in each partition that has a replica on `node`. The other ap replicas join
  /// it before they run an anti-entropy round by themselves, and then ignore the lost replica. That
  /// replica may still be running, and must not learn a stable time whose records it lacks.
  ///
  /// A move in an early stage needs no new epoch. It allows no rounds, and starts an epoch of its
  /// own when it becomes joint.
  private mutating func startEpoch(without node: NodeID) {
    for (at, set) in replicaSets.enumerated().dropFirst() where set.move?.stage.isJoint ?? true {
      guard members.live(of: set.voters + set.incoming).contains(where: { $0.node == node }) else {
        continue
      }
      replicaSets[at].epoch = epoch
    }
  }

  mutating func deleteMember(_ node: NodeID, atMilliseconds time: UInt64) -> CommandResult {
    guard let member = member(node), canDelete(member) else { return .done }
    members.removeAll { $0.node == node }
    revokeCertificates(of: .node(node), atMilliseconds: time)
    // The map format of version 1 cannot list the directories of deleted members.
    if version.rules.recordsRemovedDirectories {
      let removed = (member.lostDirectoryIDs + [member.directoryID]).filter { $0 != 0 }
      removedDirectoryIDs = (removedDirectoryIDs + removed).suffix(MapLimits.removedDirectories)
    }
    if gatheringNode == node { setGatheringNode(gatheringCandidates.first) }
    advanceEpoch()
    return .done
  }

  /// Whether the member can be deleted from the cluster map: it must be leaving, and no group may
  /// still need its vote, because a deleted member is fenced. It must also have delivered its held
  /// writes.
  ///
  /// A replica that a move added can vote until the group's latest move completes. This holds even
  /// if the move that added the replica was aborted.
  package func canDelete(_ member: MemberRecord) -> Bool {
    guard member.isLeaving, !holdsPartition(member.node), holder(member.node) == nil,
      let meta = replicaSets.first
    else {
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
