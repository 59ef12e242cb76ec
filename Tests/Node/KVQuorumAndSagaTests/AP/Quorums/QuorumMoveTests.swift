import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests moves of ap replicas: the quorums that apply, the conditions for each stage, and the
/// copying of data to a new replica.
@Suite struct QuorumMoveTests {
  private static func replicas(_ nodes: UInt32...) -> [ReplicaID] {
    nodes.map { ReplicaID(node: NodeID($0)) }
  }

  private static func set(
    _ voters: [ReplicaID], to next: [ReplicaID]? = nil, _ stage: MoveStage = .joint
  ) -> ReplicaSet {
    var set = ReplicaSet(epoch: Epoch(3), voters: voters)
    guard let next else { return set }
    var move = ReplicaMove(number: 7, voters: next, learners: [])
    move.stage = stage
    move.epoch = Epoch(stage == .announced || stage == .copying ? 5 : 9)
    set.move = move
    return set
  }

  // MARK: Quorums

  @Test func aJointPhaseNeedsAQuorumOfEachSide() throws {
    let moving = Self.set(Self.replicas(1, 2, 3), to: Self.replicas(3, 4, 5))
    let set = try #require(QuorumSet(moving, own: NodeID(1)))
    #expect(set.replicas == Self.replicas(1, 2, 3, 4, 5))
    for (nodes, isMet) in [
      ([1, 2], false), ([4, 5], false), ([1, 3, 4], true), ([1, 2, 4, 5], true), ([2, 3, 5], true),
      ([1, 3], false),
    ] as [([UInt32], Bool)] {
      let held = nodes.map { ReplicaID(node: NodeID($0)) }
      #expect(set.isMet(.quorum, by: held) == isMet, "\(nodes)")
    }
    #expect(
      !set.isMet(.one, by: Self.replicas(1)),
      "a write held only by a departing replica would be lost")
    #expect(set.isMet(.one, by: Self.replicas(3)))
  }

  /// The old and the new replica set have one replica each, and they do not overlap.
  @Test func aQuorumInTheMoveOfASingleReplicaNeedsBothReplicas() throws {
    let moving = Self.set(Self.replicas(1), to: Self.replicas(2))
    let set = try #require(QuorumSet(moving, own: NodeID(1)))
    #expect(set.needed(.quorum) == 2 && set.needed(.one) == 1)
    #expect(!set.isMet(.quorum, by: Self.replicas(1)))
  }

  @Test func newReplicasCountFromTheJointPhaseOn() throws {
    let old = Self.replicas(1, 2, 3)
    let new = Self.replicas(1, 2, 4)
    for stage in [MoveStage.announced, .copying] {
      let set = try #require(QuorumSet(Self.set(old, to: new, stage), own: NodeID(1)))
      #expect(set.replicas == old && !set.canAdvanceStable, "\(stage)")
    }
    #expect(QuorumSet(Self.set(old, to: new, .announced), own: NodeID(4)) == nil)
    let filling = try #require(QuorumSet(Self.set(old, to: new, .copying), own: NodeID(4)))
    #expect(filling.isCopying)
  }

  @Test func aLostReplicaIsNotQueriedButCountsTowardsTheQuorumSize() throws {
    var member = MemberRecord(node: NodeID(3), directoryID: 0, address: "")
    member.firstMove = 1
    let set = try #require(
      QuorumSet(Self.set(Self.replicas(1, 2, 3)), members: [member], own: NodeID(1)))
    #expect(set.replicas == Self.replicas(1, 2))
    #expect(set.isMet(.quorum, by: Self.replicas(1, 2)))
    #expect(!set.isMet(.quorum, by: Self.replicas(1)) && !set.isMet(.all, by: set.replicas))
  }

  /// The replica was fenced in an unfinished round. The new replica set may have finished a round
  /// without it.
  @Test(arguments: [9, 12] as [UInt64])
  func theStableTimeOfALaterEpochIsNotAdopted(epoch: UInt64) throws {
    let moving = Self.set(Self.replicas(1, 2, 3), to: Self.replicas(1, 2, 4))
    let set = try #require(QuorumSet(moving, own: NodeID(3)))
    var random = SeededRandom(seed: 1)
    var shared = APSharedState(at: Now(instant: .zero, wallMilliseconds: 1), random: &random)
    var local = LocalReplica(APStatus(partition: PartitionID(0)), set, &random)
    local.append(.fence(HybridTime(8)))
    let message = APMessage(
      partition: PartitionID(0), from: set.others[0], to: set.own, epoch: Epoch(epoch),
      stable: HybridTime(8), clock: .zero, body: .readAnswer(operation: 1, nil))
    var outputs = NodeOutputs()
    let isHeard = local.accept(message, using: &shared, into: &outputs)
    #expect(isHeard == (epoch == 9) && local.log.stable == (isHeard ? HybridTime(8) : .zero))
    #expect(local.alarms == 0)
  }

  // MARK: Stages

  private func ledger(
    _ said: [(UInt32, joined: UInt64, since: UInt64, stable: UInt64)]
  ) -> MoveLedger {
    var ledger = MoveLedger()
    for (node, joined, since, stable) in said {
      let standing = APMoveProgress(
        joined: Epoch(joined), since: HybridTime(since), stable: HybridTime(stable))
      let replica = ReplicaID(node: NodeID(node))
      let report = MoveReport(
        from: replica, to: replica, group: GroupID(1), number: 7, .apProgress(standing))
      #expect(ledger.receive(report) == nil)
    }
    return ledger
  }

  private func next(
    _ stage: MoveStage, _ said: [(UInt32, joined: UInt64, since: UInt64, stable: UInt64)],
    lost: UInt32? = nil
  ) -> MoveStage? {
    let set = Self.set(Self.replicas(1, 2, 3), to: Self.replicas(1, 2, 4), stage)
    var members = (1...4).map {
      MemberRecord(node: NodeID(UInt32($0)), directoryID: 1, address: "")
    }
    if let lost { members[Int(lost) - 1].declareDiskLost(firstMove: 8) }
    let map = ClusterMap(
      forming: 1, members: members, replicaSets: [Self.set(Self.replicas(1)), set],
      defaultMode: .ap)
    var ledger = ledger(said)
    guard case .advanceMove(GroupID(1), 7, let next)? = ledger.next(map).first else { return nil }
    return next
  }

  @Test func aStageStartsWhenAllRequiredReplicasHaveReported() {
    #expect(next(.announced, [(1, 5, 0, 0), (2, 5, 0, 0)]) == nil)
    #expect(next(.announced, [(1, 5, 0, 0), (2, 5, 0, 0), (3, 4, 0, 0)]) == nil)
    #expect(next(.announced, [(1, 5, 0, 0), (2, 5, 0, 0), (3, 5, 0, 0)]) == .copying)
    #expect(next(.copying, [(1, 5, 0, 0), (2, 5, 0, 0), (3, 5, 0, 0)]) == nil)
    #expect(next(.copying, [(4, 5, 0, 0)]) == .joint)
    // If the new replica's disk is lost, the move does not advance, because another will replace
    // it.
    #expect(next(.copying, [(4, 5, 0, 0)], lost: 4) == nil)
    #expect(next(.announced, [(1, 5, 0, 0), (2, 5, 0, 0), (3, 5, 0, 0)], lost: 4) == nil)
  }

  /// A new replica may lack writes that were made before the last replica joined the epoch.
  @Test func theOldReplicasLeaveWhenTheNewOnesHaveAllWrites() {
    let joined =
      [(1, 9, 10, 50), (2, 9, 40, 50), (3, 9, 45, 0)] as [(UInt32, UInt64, UInt64, UInt64)]
    func with(_ stable: UInt64) -> MoveStage? {
      next(
        .joint,
        joined.map { ($0.0, joined: $0.1, since: $0.2, stable: $0.3) }
          + [(4, joined: 9, since: 20, stable: stable)])
    }
    #expect(with(44) == nil)
    #expect(with(45) == .ready)
  }

  // MARK: Copying

  private func record(_ key: Bytes) -> KeyedRecord {
    let version = Version(time: HybridTime(5), replica: ReplicaID(rawValue: 1))
    return KeyedRecord(
      KeyName(.default, key), APRecord(.lastWriteWins, live: [VersionedValue(version, "v")]))
  }

  /// Returns a short description of an action.
  private func word(_ order: ReplicaAction) -> String {
    switch order {
    case .send(.page(_, let range), _, _): "ask \(range.keyspace.rawValue) \(range.from)"
    case .append(.merge(let records, _), _): "take \(records.count)"
    case .append(.join(let epoch), _): "join \(epoch)"
    case .append(let entry, _): "\(entry)"
    default: "?"
    }
  }

  private func operation(_ orders: [ReplicaAction]) -> UInt64? {
    guard case .send(.page(let operation, _), _, _)? = orders.last else { return nil }
    return operation
  }

  @Test func aNewReplicaReadsAllPagesOfOneStableTime() throws {
    var random = SeededRandom(seed: 1)
    var copy = ReplicaCopy(for: Epoch(5), &random)
    let source = Self.replicas(2)
    let now = Instant(nanoseconds: 1)
    let first = copy.tick([.default], source, now: now)
    #expect(first.map(word) == ["clear", "ask 0 \"\""])
    #expect(copy.awaits(try #require(operation(first))))
    #expect(copy.tick([.default], source, now: now).isEmpty)
    _ = copy.pageReceived([], more: false, stable: HybridTime(3), clock: HybridTime(8))
    let keyspaces = [KeyspaceID.default, KeyspaceID(7)]
    #expect(copy.pageStored(keyspaces, now: now).map(word) == ["ask 1 \"\""])
    let page = copy.pageReceived(
      [record("a"), record("b")], more: true, stable: HybridTime(3), clock: HybridTime(9))
    #expect(page.map(word) == ["take 2"])
    #expect(copy.pageStored(keyspaces, now: now).map(word) == ["ask 1 0x6200"])
    _ = copy.pageReceived([record("c")], more: false, stable: HybridTime(3), clock: HybridTime(7))
    #expect(copy.pageStored(keyspaces, now: now).map(word) == ["ask 7 \"\""])
    _ = copy.pageReceived([], more: false, stable: HybridTime(3), clock: HybridTime(7))
    // The new replica also fences every time that another replica may have fenced.
    #expect(
      copy.pageStored(keyspaces, now: now).map(word)
        == [
          "\(APEntry.fence(HybridTime(9)))", "\(APEntry.commit(HybridTime(3)))", "join 5",
        ])
    #expect(copy.tick([.default], source, now: now + .seconds(9)).isEmpty)
  }

  /// The source refuses a request whose bound is longer than a key.
  @Test func aCopyContinuesAfterAKeyOfTheMaximumLength() {
    var random = SeededRandom(seed: 1)
    var copy = ReplicaCopy(for: Epoch(5), &random)
    let now = Instant(nanoseconds: 1)
    _ = copy.tick([.default], Self.replicas(2), now: now)
    _ = copy.pageReceived([], more: false, stable: HybridTime(3), clock: HybridTime(8))
    _ = copy.pageStored([.default], now: now)
    let stem = String(repeating: "k", count: Limits.keyBytes - 1)
    let page = [record(Bytes(stem + "a"))]
    _ = copy.pageReceived(page, more: true, stable: HybridTime(3), clock: HybridTime(8))
    #expect(copy.pageStored([.default], now: now).map(word) == ["ask 1 \(Bytes(stem + "b"))"])
  }

  /// A broken link to the source loses no progress.
  @Test func aCopyContinuesFromAnotherReplica() {
    var random = SeededRandom(seed: 1)
    var copy = ReplicaCopy(for: Epoch(5), &random)
    let now = Instant(nanoseconds: 1)
    let both = Self.replicas(2, 3)
    _ = copy.tick([.default], both, now: now)
    _ = copy.pageReceived([], more: false, stable: HybridTime(3), clock: HybridTime(8))
    _ = copy.pageStored([.default], now: now)
    _ = copy.pageReceived([record("a")], more: true, stable: HybridTime(3), clock: HybridTime(8))
    _ = copy.pageStored([.default], now: now)
    let next = copy.tick([.default], Self.replicas(3), now: now)
    #expect(next.map(word) == ["ask 1 0x6100"])
    guard case .send(_, let replica, _)? = next.first else { return }
    #expect(replica == both[1])
  }

  /// Pages with different stable times do not form a valid replica state.
  @Test func aCopyRestartsIfTheStableTimeHasRisen() {
    var random = SeededRandom(seed: 1)
    var copy = ReplicaCopy(for: Epoch(5), &random)
    let now = Instant(nanoseconds: 1)
    _ = copy.tick([.default], Self.replicas(2), now: now)
    _ = copy.pageReceived([], more: false, stable: HybridTime(3), clock: HybridTime(8))
    _ = copy.pageStored([.default], now: now)
    #expect(
      copy.pageReceived([record("a")], more: false, stable: HybridTime(4), clock: HybridTime(8))
        .isEmpty
    )
    #expect(copy.pageStored([.default], now: now).isEmpty)
    #expect(copy.tick([.default], Self.replicas(2), now: now).map(word).first == "clear")
  }
}
