import KVBase
import KVCommand
import KVMoves
import KVPlacement
import TestSupport
import Testing

/// Tests the moves that the meta group's leader plans, by applying them to the map at once.
@Suite struct MovePlanTests {
  private static func member(_ id: UInt32, zones: UInt32) -> MemberRecord {
    MemberRecord(
      node: NodeID(id), directoryID: UInt64(id), address: "n\(id):1", zone: "z\(id % zones)")
  }

  private static func formed(
    _ nodes: UInt32, zones: UInt32, _ mode: KeyspaceMode, replication: Int = 3
  ) -> ClusterMap {
    let members = (1...nodes).map { member($0, zones: zones) }
    let placement = Placement.initial(
      members: members.map { PlacementMember(node: $0.node, zone: $0.zone) }, partitions: 64,
      replication: replication)
    let sets = ([members.map(\.node)] + placement.replicas).map { nodes in
      ReplicaSet(epoch: Epoch(1), voters: nodes.map { ReplicaID(node: $0) })
    }
    return ClusterMap(
      forming: 7, members: members, replicaSets: sets, defaultMode: mode, replication: replication)
  }

  private func join(_ id: UInt32, _ map: inout ClusterMap, zones: UInt32 = 1) {
    _ = map.apply(.addMember(Self.member(id, zones: zones)))
    _ = map.apply(.registerMember(Self.member(id, zones: zones)))
  }

  /// Starts every possible move without completing any. Returns the replica sets that are moving.
  @discardableResult
  private func begin(_ map: inout ClusterMap, unreachable: [NodeID] = []) -> [ReplicaSet] {
    var plan = MovePlan()
    for _ in 0..<200 {
      guard let command = plan.next(map, unreachable: unreachable) else {
        return map.replicaSets.dropFirst().filter { $0.move != nil }
      }
      _ = map.apply(command)
    }
    Issue.record("the planner never stops starting moves")
    return []
  }

  /// Completes planned moves until none remains. Returns the maximum number of concurrent moves.
  private func settle(_ map: inout ClusterMap, unreachable: [NodeID] = []) -> Int {
    var most = 0
    var plan = MovePlan()
    for _ in 0..<2_000 {
      if let command = plan.next(map, unreachable: unreachable) {
        _ = map.apply(command)
        most = max(most, map.replicaSets.dropFirst().count { $0.move != nil })
        continue
      }
      guard let at = map.replicaSets.firstIndex(where: { $0.move != nil }),
        let move = map.replicaSets[at].move
      else { return most }
      let group = GroupID(UInt32(at))
      _ = map.apply(.advanceMove(group, number: move.number, to: .ready))
      _ = map.apply(.completeMove(group, number: move.number))
    }
    Issue.record("the replicas never stop moving")
    return most
  }

  private func check(_ map: ClusterMap) {
    let nodes = map.members.map(\.node)
    let zones = Set(map.members.map(\.zone)).count
    let copies = min(Int(map.replication), nodes.count)
    for set in map.replicaSets.dropFirst() {
      #expect(Set(set.voters.map(\.node)).count == copies && set.voters.count == copies)
      let spread = Set(set.voters.compactMap { map.member($0.node)?.zone }).count
      #expect(spread == min(copies, zones), "\(set)")
    }
    let loads = nodes.map { node in
      map.replicaSets.dropFirst().count { $0.replica(on: node) != nil }
    }
    let mean = Double(64 * copies) / Double(nodes.count)
    // Zones of unequal size cannot all have the same load per node.
    let sizes = Dictionary(grouping: map.members, by: \.zone).values.map(\.count)
    if Set(sizes).count == 1 {
      #expect(Double(loads.max() ?? 0) <= 1.1 * mean + 1, "\(loads)")
    }
    #expect(MovePlan.isSettled(map) && map.balancedLeaders.isEmpty)
    #expect(map.replicaSets[0].voters.count == min(5, nodes.count))
  }

  @Test(arguments: Effort.sample(1, of: [5, 6, 9] as [UInt32]), [1, 3] as [UInt32])
  func aNewFactorOnlyAddsOrOnlyRemovesReplicas(nodes: UInt32, zones: UInt32) {
    var map = Self.formed(nodes, zones: zones, .ap, replication: 1)
    _ = settle(&map)
    for factor in [3, 5, 3, 4, 1] as [UInt8] {
      let before = map
      let grows = factor > map.replication
      _ = map.apply(.setReplication(factor))
      let forecast = MoveForecast(map).moves
      #expect(!MovePlan.isSettled(map) && forecast.count == 64)
      #expect(forecast.allSatisfy { grows ? $0.from.isEmpty : $0.to.isEmpty }, "\(factor)")
      _ = settle(&map)
      check(map)
      #expect(map.lastMove - before.lastMove == 64, "\(factor)")
    }
  }

  @Test func oneNodeBecomesAReplicatedCluster() {
    var map = Self.formed(1, zones: 1, .cp, replication: 1)
    _ = map.apply(.setReplication(3))
    #expect(MovePlan.isSettled(map))
    for id in 2...4 as ClosedRange<UInt32> { join(id, &map) }
    _ = settle(&map)
    check(map)
  }

  @Test(arguments: [KeyspaceMode.cp, .ap], [2, 5] as [UInt8])
  func theOldFactorAbortsTheMovesOfANewOne(_ mode: KeyspaceMode, factor: UInt8) {
    var map = Self.formed(5, zones: 1, mode)
    let before = map.replicaSets.map(\.voters)
    _ = map.apply(.setReplication(factor))
    #expect(!begin(&map).isEmpty)
    _ = map.apply(.setReplication(3))
    _ = settle(&map)
    #expect(map.replicaSets.map(\.voters) == before)
  }

  @Test func aThirdFactorReplacesTheCachedTarget() {
    var map = Self.formed(5, zones: 1, .cp)
    var plan = MovePlan()
    for factor in [5, 2] as [UInt8] {
      _ = map.apply(.setReplication(factor))
      guard case .move(_, let voters, _) = plan.next(map) else {
        Issue.record("no move")
        return
      }
      #expect(voters.count == factor)
    }
  }

  @Test func aDecreaseDoesNotWaitForALostDisk() {
    var map = Self.formed(5, zones: 1, .cp, replication: 5)
    _ = map.apply(.replaceMember(NodeID(5), directoryID: 5))
    _ = map.apply(.setReplication(3))
    _ = settle(&map, unreachable: [NodeID(5)])
    #expect(map.replicaSets.contains { $0.voters.count == 3 && !$0.nodes.contains(NodeID(5)) })
  }

  @Test(arguments: [1, 3] as [UInt8])
  func aDecreaseDoesNotKeepAnUnreachableReplica(factor: UInt8) {
    var map = Self.formed(5, zones: 1, .cp, replication: 5)
    map.version = .third
    _ = map.apply(.setReplication(factor))
    _ = settle(&map, unreachable: [NodeID(1)])
    let shrunk = map.replicaSets.dropFirst().filter { $0.voters.count < 5 }
    #expect(!shrunk.isEmpty && shrunk.allSatisfy { !$0.nodes.contains(NodeID(1)) })
    _ = settle(&map)
    check(map)
  }

  @Test func theDiskOfAGroupThatMayHaveShrunkToItCannotBeDeclaredLost() throws {
    var map = Self.formed(3, zones: 1, .cp)
    map.version = .third
    _ = map.apply(.setReplication(1))
    let last = try #require(begin(&map).first?.nextVoters.first?.node)
    for command in [MetaCommand.abortMoves, .setReplication(2), .pauseMoves(false)] {
      _ = map.apply(command)
      begin(&map)
      let declaration = MetaCommand.replaceMember(last, directoryID: UInt64(last.rawValue))
      #expect(map.apply(declaration) == .memberRefused(.last))
    }
    _ = settle(&map)
    check(map)
  }

  @Test(arguments: [KeyspaceMode.cp, .ap])
  func nodesGetTheirShareAndGiveItBack(_ mode: KeyspaceMode) {
    var map = Self.formed(3, zones: 2, mode)
    for id in 4...7 as ClosedRange<UInt32> {
      let member = Self.member(id, zones: 2)
      #expect(map.apply(.addMember(member)) == .done)
      _ = settle(&map)
      #expect(map.replicaSets.dropFirst().allSatisfy { $0.replica(on: member.node) == nil })
      _ = map.apply(.registerMember(member))
      let most = settle(&map)
      #expect(most > 0 && most <= (mode == .cp ? 4 : 12))
      check(map)
    }
    for id in [2, 5, 4, 1, 6] as [UInt32] {
      _ = map.apply(.removeMember(NodeID(id)))
      _ = settle(&map)
      #expect(map.member(NodeID(id)) == nil, "a leaving node without replicas is removed")
      check(map)
    }
  }

  /// A move that waits for a node that is down must not delay the repair of another node.
  @Test func lostReplicasAreRepairedFirst() {
    var map = Self.formed(5, zones: 1, .ap)
    let joiner = Self.member(6, zones: 1)
    _ = map.apply(.addMember(joiner))
    _ = map.apply(.registerMember(joiner))
    begin(&map)
    let waiting = map.replicaSets.dropFirst().count { $0.move != nil }
    #expect(waiting == 12)
    _ = map.apply(.replaceMember(NodeID(2), directoryID: 2))
    var disk = Self.member(2, zones: 1)
    disk.directoryID = 20
    _ = map.apply(.registerMember(disk))
    begin(&map)
    let lost = map.replicaSets.dropFirst().filter { set in
      (set.move?.voters ?? set.voters).contains { map.member(NodeID(2))?.hasLost($0) ?? false }
    }
    #expect(lost.isEmpty)
  }

  /// Such a move could neither end nor be aborted.
  @Test(arguments: [MetaCommand.pauseMoves(true), .addMember(member(6, zones: 1))])
  func aRepairMakesNoReplicaOnANodeThatWasRemovedAsLost(_ obstacle: MetaCommand) {
    var map = Self.formed(5, zones: 1, .cp, replication: 5)
    var disk = Self.member(4, zones: 1)
    disk.directoryID = 40
    for command in [
      obstacle, .replaceMember(NodeID(5), directoryID: 5), .removeMember(NodeID(5)),
      .replaceMember(NodeID(4), directoryID: 4), .registerMember(disk),
    ] { _ = map.apply(command) }
    let targets = begin(&map).map { $0.nextVoters.map(\.node.rawValue).sorted() }
    #expect(targets.count == 64 && Set(targets) == [[1, 2, 3, 4]])
  }

  @Test(arguments: [1, 3])
  func aLeaverWithANewDiskKeepsItsReplicasWhileMovesArePaused(replication: Int) {
    var map = Self.formed(3, zones: 1, .cp, replication: replication)
    var disk = Self.member(3, zones: 1)
    disk.directoryID = 30
    for command in [
      MetaCommand.pauseMoves(true), .removeMember(NodeID(3)),
      .replaceMember(NodeID(3), directoryID: 3), .registerMember(disk),
    ] { _ = map.apply(command) }
    #expect(Set(begin(&map).map(\.nextVoters.count)) == [replication])
  }

  @Test func theForecastMatchesTheMoves() {
    var map = Self.formed(4, zones: 2, .cp)
    for change in [MetaCommand.addMember(Self.member(5, zones: 2)), .removeMember(NodeID(2))] {
      _ = map.apply(change)
      let before = map
      let forecast = MoveForecast(map)
      #expect(!MovePlan.isSettled(map) && !forecast.moves.isEmpty)
      _ = map.apply(.registerMember(Self.member(5, zones: 2)))
      _ = settle(&map)
      for at in 1...64 {
        let old = before.replicaSets[at].nodes
        let new = map.replicaSets[at].nodes
        let move = forecast.moves.first { $0.group == GroupID(UInt32(at)) }
        let added = move?.to ?? []
        let removed = move?.from ?? []
        #expect(added == new.filter { !old.contains($0) })
        #expect(removed == old.filter { !new.contains($0) })
      }
    }
  }

  @Test func theForecastCountsPartitionsThatDependOnOneZone() {
    var map = Self.formed(4, zones: 3, .cp)
    #expect(MoveForecast(map).partitionsDependingOnAZone == 0)
    _ = map.apply(.removeMember(NodeID(3)))
    #expect(MoveForecast(map).partitionsDependingOnAZone == 64)
  }

  @Test func movesFollowThePolicy() {
    var map = Self.formed(3, zones: 1, .cp)
    _ = map.apply(.pauseMoves(true))
    _ = map.apply(.limitMoves(atOnce: 2, bytesPerSecond: 0))
    join(4, &map)
    #expect(settle(&map) == 0 && !MovePlan.isSettled(map))
    _ = map.apply(.pauseMoves(false))
    #expect(settle(&map) == 2)
    check(map)
  }

  @Test func aNodeWhoseRemovalIsCancelledGetsItsShareBack() {
    var map = Self.formed(4, zones: 1, .ap)
    _ = map.apply(.removeMember(NodeID(2)))
    begin(&map)
    _ = map.apply(.pauseMoves(true))
    _ = settle(&map)
    func load() -> Int { map.replicaSets.dropFirst().count { $0.nodes.contains(NodeID(2)) } }
    #expect(load() == 36)
    _ = map.apply(.undrainMember(NodeID(2)))
    _ = map.apply(.pauseMoves(false))
    _ = settle(&map)
    #expect(load() == 48)
  }

  /// A membership change must not get stuck behind a snapshot to a dead node (openraft#808).
  @Test(arguments: [KeyspaceMode.cp, .ap])
  func movesToAnUnreachableNodeAreAbortedAndRestarted(_ mode: KeyspaceMode) {
    var map = Self.formed(3, zones: 1, mode)
    join(4, &map)
    let begun = begin(&map).count
    #expect(
      begin(&map, unreachable: [NodeID(4)]).count(where: \.isMovingBack) == begun && begun > 0)
    join(5, &map)
    _ = settle(&map, unreachable: [NodeID(4)])
    #expect(!map.holdsPartition(NodeID(4)) && map.holdsPartition(NodeID(5)))
    _ = settle(&map)
    check(map)
  }

  /// The copy can never finish, so another move must be able to replace it.
  @Test func aJoinerThatIsLostDuringItsCopyCanBeRemoved() {
    var map = Self.formed(3, zones: 1, .ap)
    join(4, &map)
    begin(&map)
    for (at, set) in map.replicaSets.enumerated() {
      _ = map.apply(.advanceMove(GroupID(UInt32(at)), number: set.move?.number ?? 0, to: .copying))
    }
    _ = map.apply(.replaceMember(NodeID(4), directoryID: 4))
    _ = map.apply(.removeMember(NodeID(4)))
    #expect(begin(&map).count { $0.isMovingBack } == 12)
    _ = settle(&map)
    #expect(map.member(NodeID(4)) == nil)
  }

  @Test func replicasOfAnAbortedMoveCountUntilItIsUndone() {
    var map = Self.formed(3, zones: 1, .cp)
    join(4, &map)
    _ = map.apply(.move(GroupID(1), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.abortMoves)
    #expect(map.redundancy(without: [NodeID(4)])[1].failuresSurvived == 0)
    #expect(map.redundancy(without: [NodeID(2), NodeID(4)])[1].failuresSurvived < 0)
  }

  @Test func theVotersOfTheMetaGroupAreSpreadOverZones() {
    var map = Self.formed(5, zones: 1, .cp)
    for id in [7, 8, 10] as [UInt32] { join(id, &map, zones: 3) }
    _ = map.apply(.pauseMoves(true))
    _ = settle(&map)
    let zones = map.replicaSets[0].voters.compactMap { map.member($0.node)?.zone }
    #expect(zones.sorted() == ["z0", "z0", "z1", "z1", "z2"])
  }

  @Test func leadersStayGatheredThroughMembershipChanges() {
    var map = Self.formed(3, zones: 1, .cp)
    func expectGathered(on id: UInt32) {
      _ = settle(&map)
      let held = map.replicaSets.dropFirst().count { $0.nodes.contains(NodeID(id)) }
      #expect(map.gatheringNode == NodeID(id) && map.gatheredGroups.count == held)
      #expect(held > 32 && MovePlan.isSettled(map))
    }
    map.raise(to: .fourth)
    _ = map.apply(.gatherLeaders(NodeID(2)))
    join(4, &map)
    expectGathered(on: 2)
    _ = map.apply(.removeMember(NodeID(1)))
    expectGathered(on: 2)
    _ = map.apply(.replaceMember(NodeID(2), directoryID: 2))
    _ = map.apply(.registerMember(MemberRecord(node: NodeID(2), directoryID: 22, address: "n2:1")))
    expectGathered(on: 2)
    _ = map.apply(.removeMember(NodeID(2)))
    expectGathered(on: 3)
  }

  @Test func aMovingGroupKeepsItsLeaderUnlessTheLeaderLeaves() {
    var map = Self.formed(3, zones: 1, .cp)
    let group = GroupID(1)
    let nodes = map.replicaSets[1].nodes
    #expect(map.nextLeader(of: group, after: nodes[1], avoiding: []) == nodes[0])
    join(4, &map)
    _ = map.apply(.move(group, voters: [nodes[0], nodes[1], NodeID(4)], learners: []))
    #expect(map.nextLeader(of: group, after: nodes[1], avoiding: []) == nil)
    #expect(map.nextLeader(of: group, after: nodes[2], avoiding: []) == nodes[0])
    #expect(map.nextLeader(of: group, after: nodes[2], avoiding: [nodes[0]]) == nodes[1])
  }
}
