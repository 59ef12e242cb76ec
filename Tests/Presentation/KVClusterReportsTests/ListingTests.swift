import KVBase
import KVClusterReports
import KVCommand
import KVWire
import Testing

/// Tests the output of `kvctl plan`, `moves`, `ring` and `leader` for four partitions of 1 GiB on
/// three nodes.
@Suite struct ListingTests: ClusterSamples {
  private var joining: ClusterMap {
    map([
      .addMember(Self.member(4)), .registerMember(Self.member(4)),
      .move(GroupID(2), voters: [1, 2, 4].map { NodeID($0) }, learners: []),
    ])
  }

  /// 3 GiB take 96 s at 32 MiB/s. Verification adds 24 s, and the steps of one batch add 0.5 s.
  @Test func aPlanAddsVerificationAndFixedStepsToTheCopying() {
    let plan = PlanListing(status(map()), after: map([.addMember(Self.member(4))]))
    #expect(plan.json().line.contains("120500"))
  }

  @Test func aPlanForAFactorNamesItsCostAndItsDangers() {
    var four = map([.addMember(Self.member(4)), .registerMember(Self.member(4))])
    func plan(_ factor: UInt8, down: UInt32? = nil) -> PlanListing {
      var after = four
      _ = after.apply(.setReplication(factor))
      return PlanListing(status(four, down: down), after: after)
    }
    let text = plan(4).text(width: 200)
    #expect(plan(4).objection == nil && text.contains("4 of 4 partitions move (4.0 GiB)"))
    #expect(text.contains("the sibling limit falls from 1.0 MiB to 768"), "\(text)")
    #expect(text.contains("survives no more failures than one of 3"))
    #expect(plan(5).objection?.contains("needs 5 nodes, but the cluster has 4") == true)
    #expect(plan(1).objection?.contains("survives no failure") == true)
    #expect(plan(1).factorWarnings.isEmpty)
    #expect(plan(2, down: 4).objection?.contains("would lack a majority") == true)
    four.replication = 4
    for at in 1...4 { four.replicaSets[at].voters.append(ReplicaID(node: NodeID(4))) }
    #expect(plan(3).objection == nil)
    #expect(plan(3, down: 4).objection?.contains("not responding (n4)") == true)
  }

  @Test func plansAndStopsNameTheWritesOfAHolder() {
    var before = map()
    _ = before.apply(.createKeyspace(name: "carts", mode: .ap, quorum: APSettings(isSloppy: true)))
    _ = before.apply(.addMember(Self.member(4)))
    _ = before.apply(.registerMember(Self.member(4)))
    var after = before
    func plan(_ command: MetaCommand) -> String {
      #expect(after.apply(command) == .done)
      return PlanListing(status(before, down: 4), after: after).text(width: 400)
    }
    #expect(plan(.removeMember(NodeID(4))).contains("The removal waits for n4"))
    let lost = plan(.replaceMember(NodeID(4), directoryID: 4))
    #expect(lost.contains("any writes that n4 holds") && !lost.contains("waits"))

    var holding = status(before)
    holding.rows[3].report?.holder = HolderReport()
    holding.rows[3].report?.holder?.writes = 2
    let safety = StopSafety(.node(NodeID(4)), holding, earlier: holding, unfit: [])
    #expect(safety.isSafe && safety.warnings.first?.hasPrefix("n4 holds 2 undelivered") == true)
  }

  @Test func cancellingAnUnfinishedIncreaseIsADecrease() {
    var before = map([.addMember(Self.member(4)), .registerMember(Self.member(4))])
    before.replication = 4
    for at in 1...3 { before.replicaSets[at].voters.append(ReplicaID(node: NodeID(4))) }
    var after = before
    after.replication = 3
    #expect(PlanListing(status(before), after: after).objection == nil)
    let objection = PlanListing(status(before, down: 4), after: after).objection
    #expect(objection?.contains("not responding (n4)") == true)
  }

  @Test func aDecreaseToOneReplicaCannotBeForcedWhileANodeIsDown() {
    func refusal(_ factor: UInt8, down: UInt32?) -> String? {
      var after = map()
      after.replication = factor
      return PlanListing(status(map(), down: down), after: after).factorRefusal
    }
    #expect(refusal(1, down: 2)?.contains("not responding (n2)") == true)
    #expect(refusal(1, down: nil) == nil && refusal(2, down: 2) == nil)
  }

  @Test func aLeaderlessGroupMayStillHaveTheVotersOfAnAbortedDecrease() {
    let pair = [NodeID(1), NodeID(2)]
    let before = map([.move(GroupID(1), voters: pair, learners: []), .abortMoves])
    var after = before
    #expect(after.apply(.replaceMember(NodeID(1), directoryID: 1)) == .done)
    var found = status(before, down: 1)
    found.rows[1].report?.groups[1].voters = before.replicaSets[1].voters
    #expect(PlanListing(found, after: after).objection == nil)
    found.rows[2].report?.groups[1].voters = before.replicaSets[1].voters
    found.rows[1].report?.groups[1].voters = pair.map { ReplicaID(node: $0) }
    #expect(PlanListing(found, after: after).objection?.contains("never recovers") == true)
  }

  @Test func aPlanHasBytesTimeAndRisk() {
    #expect(
      PlanListing(status(map()), after: map([.addMember(Self.member(4))])).text(width: 80) == """
        ID  ZONE  NOW  AFTER  GETS  BYTES  DROPS  BYTES  FREE
        n1  -       4      3     -      -      1   1.0G  2.0G
        n2  -       4      3     -      -      1   1.0G  2.0G
        n3  -       4      3     -      -      1   1.0G  2.0G
        n4  -       0      3     3   3.0G      -      -     -

        3 of 4 partitions move (3.0 GiB), taking about 2 m 0 s at the current rate.
        During the change, 4 partitions can survive 1 further failure.

        """)
    #expect(
      PlanListing(status(joining), after: joining).text(width: 80).contains(
        "n4 has too little free space"))
  }

  private func stop(
    _ node: UInt32, _ status: ClusterStatus, earlier: ClusterStatus? = nil, unfit: [NodeID] = []
  ) -> StopSafety {
    StopSafety(.node(NodeID(node)), status, earlier: earlier ?? status, unfit: unfit)
  }

  @Test func aStopIsSafeOnlyIfTheOtherReplicasFormAQuorum() {
    #expect(stop(2, status(map())).isSafe)
    #expect(stop(2, status(map(), down: 2)).isSafe)
    #expect(stop(2, status(map(), down: 3)).isWorthWaiting)
    #expect(!stop(2, status(map([.drainMember(NodeID(3))]))).isSafe)
    #expect(!stop(2, status(map()), unfit: [NodeID(3)]).isSafe)
    let refilling = status(map([.replaceMember(NodeID(3), directoryID: 3)]))
    #expect(stop(3, refilling).isSafe)
    #expect(
      stop(2, refilling).summary.hasPrefix(
        "n2 is not safe to stop: the meta group and partitions 0, 1, 2, 3 would have no quorum."
          + " Lost disk that is not refilled yet: n3."))
    var alone = status(map(), down: 3)
    alone.rows[0].report = nil
    #expect(!stop(2, alone).isSafe && !stop(2, alone).isWorthWaiting)
  }

  @Test func noStopIsSafeFromTheMinoritySideOfANetworkPartition() {
    var minority = status(map(), down: 3)
    minority.rows[1].report = nil
    #expect(!stop(2, minority).isSafe && !stop(2, minority).isWorthWaiting)
  }

  @Test func aReplicaCountsOnceItHasTheEntriesOfTheEarlierPoll() {
    var ahead = status(map())
    ahead.rows[0].report?.groups[2].commit = LogIndex(7)
    ahead.rows[1].report?.groups[2].commit = LogIndex(7)
    #expect(stop(2, ahead).json()["partitions"] == .array([.unsigned(1)]))
    #expect(stop(3, ahead).isSafe)
    #expect(stop(2, ahead, earlier: status(map())).isSafe)
  }

  @Test(arguments: [MoveStage.copying, .joint, .ready])
  func aStopNeedsBothSidesOfAJointQuorum(_ stage: MoveStage) {
    var map = map([.addMember(Self.member(4)), .registerMember(Self.member(4))])
    let voters = [1, 2, 4].map { ReplicaID(node: NodeID($0)) }
    map.replicaSets[1].move = ReplicaMove(number: 1, voters: voters, learners: [])
    map.replicaSets[1].move?.stage = stage
    #expect(stop(2, status(map, down: 4)).isSafe == !stage.isJoint)
  }

  @Test(arguments: [1, 2] as [UInt32])
  func fewerThanThreeReplicasNeverAllowAStop(_ count: UInt32) {
    let set = ReplicaSet(epoch: Epoch(1), voters: (1...count).map { ReplicaID(node: NodeID($0)) })
    let map = ClusterMap(
      forming: 9, members: (1...count).map(Self.member),
      replicaSets: Array(repeating: set, count: 5), defaultMode: .cp)
    let safety = stop(1, status(map))
    #expect(!safety.isSafe && safety.isFinal && !safety.isWorthWaiting)
  }

  @Test func aChangeThatWouldLoseAMajorityOrAReplicaRaisesAnObjection() {
    let replaced = map([.replaceMember(NodeID(3), directoryID: 3)])
    #expect(PlanListing(status(map(), down: 3), after: replaced).objection == nil)
    #expect(
      PlanListing(status(map(), down: 2), after: replaced).objection
        == "without n2, 5 of 5 groups would lack a majority: the worst would have 1 of 3 "
        + "replicas up and needs 2")
    let removal = PlanListing(status(map()), after: map([.removeMember(NodeID(3))]))
    #expect(removal.objection?.contains("2 replicas instead of 3") == true)
    #expect(PlanListing.objection(toDraining: [NodeID(1)], status(map())) == nil)
    // A replaced node 3 responds, but its new disk has no data yet.
    for weakened in [
      status(map(), down: 2), status(map([.drainMember(NodeID(2))])), status(replaced),
    ] {
      #expect(PlanListing.objection(toDraining: [NodeID(1)], weakened) != nil)
    }
  }

  /// Node 2 has registered but was never reached, so it is a learner in every group.
  @Test func aJoinerThatDoesNotVoteCanBeRemoved() {
    let alone = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    var map = ClusterMap(
      forming: 9, members: [Self.member(1)], replicaSets: Array(repeating: alone, count: 5),
      defaultMode: .cp)
    _ = map.apply(.addMember(Self.member(2)))
    _ = map.apply(.registerMember(Self.member(2)))
    for group in UInt32(0)...4 {
      _ = map.apply(.move(GroupID(group), voters: [NodeID(1), NodeID(2)], learners: []))
    }
    var after = map
    _ = after.apply(.removeMember(NodeID(2)))
    func reporting(down: UInt32?, _ voters: (ReplicaSet) -> [ReplicaID]) -> ClusterStatus {
      var status = status(map, down: down)
      for at in 0...4 { status.rows[0].report?.groups[at].voters = voters(map.replicaSets[at]) }
      return status
    }
    #expect(PlanListing(reporting(down: 2) { $0.voters }, after: after).objection == nil)
    #expect(PlanListing(reporting(down: 2) { $0.nextVoters }, after: after).objection != nil)
    // The leader runs an older build, or is changing the voters.
    #expect(PlanListing(reporting(down: 2) { _ in [] }, after: after).objection != nil)
    // A learner that is up may be promoted at any moment.
    #expect(
      PlanListing.objection(toDraining: [NodeID(2)], reporting(down: nil) { $0.voters }) != nil)
  }

  /// Node 4 does not vote yet, but in the joint phase the ap quorums already count it.
  @Test(arguments: [MoveStage.copying, .joint])
  func aDrainMustLeaveAJointAPQuorum(_ stage: MoveStage) {
    let set = ReplicaSet(epoch: Epoch(1), voters: (1...3).map { ReplicaID(node: NodeID($0)) })
    var map = ClusterMap(
      forming: 9, members: (1...4).map(Self.member), replicaSets: Array(repeating: set, count: 5),
      defaultMode: .ap)
    _ = map.apply(.move(GroupID(2), voters: [1, 2, 4].map { NodeID($0) }, learners: []))
    _ = map.apply(.advanceMove(GroupID(2), number: 1, to: stage))
    var reported = status(map, down: 4)
    reported.rows[0].report?.groups[2].voters = set.voters
    #expect((PlanListing.objection(toDraining: [NodeID(2)], reported) != nil) == stage.isJoint)
  }

  @Test func losingOneOfTwoReplicasIsReportedAsPermanent() {
    let set = ReplicaSet(epoch: Epoch(1), voters: (2...3).map { ReplicaID(node: NodeID($0)) })
    var pairs = map()
    pairs.replicaSets[1] = set
    var after = pairs
    #expect(after.apply(.replaceMember(NodeID(3), directoryID: 3)) == .done)
    let objection = PlanListing(status(pairs, down: 3), after: after).objection
    #expect(objection?.hasSuffix("its move never finishes") == true)
  }

  /// Removing the successor alone would be refused, so the advice first cancels the earlier
  /// removal.
  @Test func theAdviceCancelsARemovalThatWaitsForASuccessor() {
    let successor = MemberRecord(node: NodeID(4), directoryID: 0, address: "h:4")
    let waiting = map([.addMember(successor), .removeMember(NodeID(3))])
    let advice = PlanListing(status(waiting, down: 4), after: waiting).blockedMoveAdvice(for: [
      NodeID(4)
    ])
    #expect(
      advice.first?.contains("'kvctl members undrain 3' and 'kvctl members remove 4'") == true)
  }

  @Test func movesShowTheirProgressAndTheNodesThatTheyWaitFor() {
    #expect(
      MovesListing(status(joining)).text(width: 80) == """
        PARTITION  FROM  TO  STAGE  SIZE  COPIED
                1  n3    n4  cp     1.0G  [#####               ]  25 %

        Partitions: 1 moving and 2 queued, 3.0 GiB in total; the moves take about 2 m 0
        s at the current rate.
        Limits: 4 partitions at once, 50.0 MiB/s per node unless the cluster is idle.

        """)
    #expect(
      MovesListing(status(joining, down: 4)).text(width: 80).contains(
        "3 moves cannot finish without n4"))
    #expect(MovesListing(status(map())).isSettled && !MovesListing(status(joining)).isSettled)
  }

  @Test func theRingShowsItsLeaders() {
    let ring = RingListing(status(joining), listsPartitions: false).text(width: 80)
    #expect(ring.contains("    0\nn1  LLLL\nn2  oooo\nn3  o-oo\nn4  .+..\n"))
    let outage = RingListing(status(map(), down: 3), listsPartitions: false)
    #expect(outage.text(width: 80).contains("n2  oooo\nn3  oooo down\n"))
    #expect(outage.json().line.contains(#""down":[3]"#))
    #expect(
      LeaderListing(status(map())).text(width: 80).contains("n1      5          5  meta 0 1 2 3"))
    #expect(
      LeaderListing(status(map(), down: 1)).text(width: 80).hasSuffix(
        "Groups without a leader: meta 0 1 2 3\n"))
  }

  @Test func gatheredLeadersAreShown() {
    let gather = MetaCommand.gatherLeaders(NodeID(1))
    let gathered = status(map([gather]))
    let sentence = "Leaders are gathered on n1 until 'kvctl leader balance'."
    #expect(gathered.summary.hasSuffix(sentence))
    #expect(LeaderListing(gathered).text(width: 80).contains(sentence))
    #expect(gathered.json().line.contains(#""leaders_gathered_on":1"#))
    #expect(status(map()).json().line.contains(#""leaders_gathered_on":null"#))
    #expect(status(map([gather]), down: 1).summary.contains("n1, which is not responding"))
    #expect(status(map([gather, .drainMember(NodeID(1))])).summary.contains("which is drained"))
    #expect(status(map([.gatherLeaders(NodeID(2))])).summary.contains("leads no partition now"))
  }
}
