import GoldenBytes
import KVBase
import KVCommand
import KVLog
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A cluster with one partition, one of whose followers is down.
private struct Absence {
  let group = GroupID(1)
  let cluster: TestCluster
  let leader: Int
  let absent: Int
  let other: Int

  init(replicaMiB: Int = 100, _ adjust: (inout NodeConfiguration) -> Void = { _ in }) throws {
    cluster = try TestCluster(partitions: 1) {
      $0.flushBytes = 256 << 10
      adjust(&$0)
    }
    for node in cluster.nodes { node.disk.replicas = GroupSizes([replicaMiB << 20]) }
    // A replica retains all its entries for the first ten seconds.
    try cluster.run(
      milliseconds: cluster.nodes[0].configuration.logKeepBytes == nil ? 11_000 : 2_000)
    leader = try #require(cluster.leader(of: group))
    absent = (leader + 1) % 3
    other = (leader + 2) % 3
    try change(.limitMoves(atOnce: 0, bytesPerSecond: 1 << 20))
    try write(1)
    try cluster.setDown(absent)
  }

  var node: TestNode { cluster.nodes[absent] }
  var snapshots: Int { node.snapshotsBegun.count { $0 == group } }
  var isDiscarded: Bool { node.machines.status(of: group)?.isDiscarded == true }
  var alarms: [Alarm] { node.core.health.alarms }

  var hasCaughtUp: Bool {
    node.report(group, cluster.now)?.digest
      == cluster.nodes[other].report(group, cluster.now)?.digest
  }

  func change(_ command: MetaCommand) throws {
    let meta = try #require(cluster.leader(of: .meta, seenBy: other))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(command)), timeout: 500)
  }

  /// Puts 64 KiB every 100 ms, and returns the number of refusals.
  @discardableResult func write(_ count: Int) throws -> Int {
    let value = Bytes([UInt8](repeating: 7, count: 64 << 10))
    return try (0..<count).count { key in
      let at = cluster.leader(of: group, seenBy: other) ?? other
      let reply = try cluster.roundTrip(at, cluster.put(Bytes("k\(key)"), value), timeout: 200)
      try cluster.run(milliseconds: 100)
      if case .applied? = reply { return false } else { return true }
    }
  }

  func run(until isDone: () -> Bool) throws {
    for _ in 0..<2_000 where !isDone() { try cluster.run(milliseconds: 10) }
    try #require(isDone())
  }

  func expectEqualStates() throws {
    try run { hasCaughtUp }
    let states = try [absent, other].map {
      try #require(try cluster.nodes[$0].machines.stateSnapshot(of: group))
    }
    #expect(states[0].difference(from: states[1]) == nil)
  }
}

@Suite struct GroupCatchUpTests {
  @Test(arguments: [false, true]) func anAbsentVoterCatchesUpFromTheLog(leaderFails: Bool) throws {
    let absence = try Absence()
    try absence.write(50)
    if leaderFails { try absence.cluster.setDown(absence.leader) }
    try absence.cluster.setUp(absence.absent)
    try absence.expectEqualStates()
    #expect(absence.snapshots == 0)
    guard !leaderFails else { return }
    try absence.cluster.run(milliseconds: 11_000)
    try absence.write(10)
    #expect(absence.cluster.nodes.allSatisfy { $0.log.retainedBytes < 2 << 20 })
  }

  @Test(arguments: ["small replica", "fixed size", "low disk"])
  func theLogOfAnAbsentVoterIsLimited(by limit: String) throws {
    let absence = try Absence(replicaMiB: limit == "small replica" ? 1 : 20) {
      if limit == "fixed size" { $0.logKeepBytes = 512 << 10 }
    }
    if limit == "low disk" { try absence.cluster.fill([absence.leader], to: .low) }
    try absence.write(50)
    #expect(absence.cluster.nodes[absence.leader].log.retainedBytes < 2 << 20)
    try absence.cluster.setUp(absence.absent)
    try absence.expectEqualStates()
    #expect(absence.snapshots == 1)
  }

  @Test func aFixedSizeAlsoCoversASilentVoter() throws {
    let absence = try Absence { $0.logKeepBytes = 2 << 20 }
    try absence.write(25)
    try absence.cluster.setUp(absence.absent)
    try absence.expectEqualStates()
    #expect(absence.snapshots == 0)
  }

  @Test func aTransferOutlastsAChangeOfLeader() throws {
    let absence = try Absence { $0.logKeepBytes = 512 << 10 }
    try absence.write(100)
    try absence.cluster.setUp(absence.absent)
    try absence.write(15)
    try absence.change(.drainMember(NodeID(UInt32(absence.leader + 1))))
    try absence.write(25)
    #expect(absence.cluster.leader(of: absence.group) == absence.other && !absence.hasCaughtUp)
    #expect(absence.alarms.map(\.kind) == [.replicasBehind])
    try absence.expectEqualStates()
    try absence.cluster.run(milliseconds: 500)
    #expect(absence.snapshots == 1 && absence.alarms.isEmpty)
  }

  /// Without writes, the next leader offers the same snapshot.
  @Test func aChangeOfLeaderDoesNotPauseATransfer() throws {
    let absence = try Absence { $0.logKeepBytes = 512 << 10 }
    try absence.write(160)
    try absence.cluster.setUp(absence.absent)
    try absence.cluster.run(milliseconds: 4_000)
    try absence.change(.drainMember(NodeID(UInt32(absence.leader + 1))))
    try absence.run { absence.cluster.leader(of: absence.group) == absence.other }
    for _ in 0..<3 {
      let before = absence.node.chunksInstalled[absence.group, default: 0]
      try absence.cluster.run(milliseconds: 1_000)
      #expect(absence.node.chunksInstalled[absence.group, default: 0] > before)
    }
  }

  @Test func theProgressOfASnapshotIsRelativeToTheSendersState() throws {
    let absence = try Absence { $0.logKeepBytes = 512 << 10 }
    try absence.write(100)
    try absence.cluster.setUp(absence.absent)
    absence.node.disk.replicas = GroupSizes([0])
    absence.node.disk.incoming = GroupSizes([25 << 20])
    try absence.write(40)
    #expect(absence.alarms.first?.message.contains("25 % done") == true)
  }

  /// The transfer takes 10 s, in which the writers would add more than 6 MiB.
  @Test func writersSlowDownUntilATransferHasEnded() throws {
    let absence = try Absence {
      $0.flushBytes = 64 << 10
      $0.logKeepBytes = 1
      $0.catchUpLogBytes = 4 << 20
    }
    try absence.write(160)
    try absence.cluster.setUp(absence.absent)
    #expect(try absence.write(25) == 0)
    #expect((10..<50).contains(try absence.write(50)))
    #expect(absence.alarms.contains { $0.kind == .writesSlowed })
    try absence.write(60)
    #expect(try absence.write(10) == 0)
    #expect(absence.hasCaughtUp && absence.snapshots == 1)
  }

  @Test(arguments: [false, true]) func aReplicaDiscardsItsStateToMakeRoom(crashes: Bool) throws {
    let absence = try Absence { $0.logKeepBytes = 1 }
    let cluster = absence.cluster
    try absence.write(40)
    let before = try #require(absence.node.report(absence.group, cluster.now))
    absence.node.volumes = [Volume(.state, totalBytes: 400 << 20, freeBytes: 190 << 20)]
    try cluster.setUp(absence.absent)
    #expect(absence.alarms.map(\.kind) == [.snapshotSpace])
    try absence.run { absence.isDiscarded }
    if crashes {
      try absence.node.machines.store.flush()
      // The next leader needs the vote of the replica without a state.
      try cluster.setDown(absence.leader)
      try cluster.restart(absence.absent, losingPower: true)
    }
    let after = try #require(absence.node.report(absence.group, cluster.now))
    #expect(absence.isDiscarded && after.last == before.last && after.term >= before.term)
    for level in [Consistency.stale, .session] {
      let reply = try cluster.roundTrip(absence.absent, cluster.get("k0", level))
      guard case .failed(let failure)? = reply, failure.reason == .tooOld else {
        throw TestCluster.TestFailure("\(reply as Any)")
      }
    }
    try absence.expectEqualStates()
    #expect(!absence.isDiscarded)
  }

  @Test func theAlarmEstimatesTheRemainingTime() {
    var alarms = CatchUpAlarms()
    var disk = DiskUsage()
    let sizes = GroupSizes([300 << 20, 100 << 20])
    func text(_ entries: [Int], second: UInt64) -> String? {
      let behind = zip(UInt32(1)..., entries).map {
        (group: GroupID($0), entries: $1, bytes: sizes[GroupID($0)])
      }
      alarms.update(behind, disk, now: .zero + .seconds(second))
      return alarms.all(CatchUpDemand(), DiskStatus(), .empty).first?.message
    }
    #expect(text([80, 80], second: 0) == nil)
    #expect(text([80, 80], second: 5)?.contains("160 entries; 0 % done, no estimate") == true)
    #expect(text([90, 40], second: 10)?.contains("12 % done, about 71 s left") == true)
    disk.incoming = GroupSizes([100 << 20])
    #expect(text([99], second: 600)?.contains("50 % done, about 10 min left") == true)
    #expect(text([], second: 601) == nil)
  }

  @Test func theAlarmShowsTheHintsOfAConnectedNode() {
    var alarms = CatchUpAlarms()
    var peers = PeerTable()
    func text(keys: UInt64, second: UInt64) -> String? {
      let hints = APReport.Hints(node: NodeID(3), keys: keys, bytes: 0, ageMilliseconds: 9_000)
      alarms.update([hints], peers, now: .zero + .seconds(second))
      return alarms.all(CatchUpDemand(), DiskStatus(), .empty).first?.message
    }
    #expect(text(keys: 80, second: 0) == nil && text(keys: 80, second: 9) == nil)
    peers.set(NodeID(3), ConnectionID(1), isRefusing: false, now: .zero)
    #expect(text(keys: 80, second: 10) == nil)
    #expect(text(keys: 20, second: 40)?.hasSuffix("75 % done, about 11 s left") == true)
    #expect(text(keys: 0, second: 50) == nil)
  }

  @Test func largeSnapshotsForOneNodeTakeTurns() {
    var budget = SnapshotBudget(firstTransfer: 1)
    let first = budget.open(ReplicaTable().nextHandle, sending: (NodeID(2), 700 << 20))
    #expect(!budget.maySend((NodeID(2), 700 << 20)))
    #expect(budget.maySend((NodeID(2), 100 << 20)) && budget.maySend((NodeID(3), 9 << 30)))
    budget.closed(first)
    #expect(budget.maySend((NodeID(2), 9 << 30)))
  }

  @Test func theMessagesMatchTheirGoldenBytes() throws {
    var demand = CatchUpDemand()
    demand.priority = .redundancy
    demand.writeRate = 70_000
    let retain = PeerMessage(
      group: GroupID(2), from: WorkerBench.own, to: WorkerBench.other, term: Term(3),
      body: .retain(after: LogIndex(9), followsSnapshot: true, stateBytes: 7))
    let notice = CatchUpNotice(from: NodeID(1), to: NodeID(2), demand: demand)
    let messages: [(String, PeerPayload)] = [
      ("retain", .group(retain)), ("notice", .catchUp(notice)),
    ]
    let samples = try messages.map { name, message in
      var writer = ByteWriter()
      var envelope: PeerEnvelope?
      message.encode(after: &envelope, into: &writer)
      var reader = ByteReader(Bytes(writer.bytes))
      let decoded = try PeerPayload(from: &reader, after: &envelope)
      #expect(decoded == message)
      return (name, writer.take().hexadecimal)
    }
    #expect(try GoldenBytes.problems("catch-ups", version: 5, samples) == [])
  }
}
