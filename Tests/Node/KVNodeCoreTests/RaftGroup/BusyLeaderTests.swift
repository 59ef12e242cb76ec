import KVBase
import KVRaft
import KVWire
import TestSupport
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Pauses and load depose no healthy leader, but a dead or sick one is still replaced.
@Suite struct BusyLeaderTests {
  /// A cluster, with a key of the last worker and the first leader of that key.
  private struct Bench {
    let cluster: TestCluster
    let key: Bytes
    let leader: Int

    init(workers: Int = 1) throws {
      cluster = try TestCluster.withWorkers(workers)
      key = try cluster.key(ofWorker: workers - 1)
      leader = try #require(cluster.leader(of: key))
      for node in cluster.nodes {
        node.notes = []
        node.peerEvents = []
      }
    }

    var stepDowns: [String] {
      cluster.nodes.flatMap(\.notes).filter { $0.hasPrefix("stepped down") }
    }

    var isReplaced: Bool {
      cluster.leader(of: key, seenBy: (leader + 1) % 3).map { $0 != leader } ?? false
    }

    func pause(milliseconds: UInt64) throws {
      cluster.milliseconds += milliseconds
      try cluster.run(milliseconds: 10)
    }

    /// The other nodes receive part of a frame from the leader before each tick.
    func stream(milliseconds: UInt64) throws {
      for _ in 0..<milliseconds / 10 {
        for end in cluster.transports.ends(of: leader) where end.connection.rawValue >= 1 << 63 {
          let other = try #require(cluster.transports.others[end])
          try cluster.nodes[other.node].feed(.progressed(other.connection), cluster.now)
        }
        try cluster.run(milliseconds: 10)
      }
    }
  }

  private static let large = Bytes(Array(repeating: 7, count: 1 << 20))

  // MARK: Pauses

  @Test(arguments: [1, 2]) func aCommonPauseChangesNothing(workers: Int) throws {
    let bench = try Bench(workers: workers)
    let cluster = bench.cluster
    for length: UInt64 in [350, 20_000] {
      // The nodes are idle in the first pause, and have a write in flight in the second.
      try bench.pause(milliseconds: length)
      try cluster.run(milliseconds: 100)
      for node in cluster.nodes { node.isDiskStuck = true }
      #expect(try cluster.roundTrip(bench.leader, cluster.put(bench.key, "v"), timeout: 110) == nil)
      try bench.pause(milliseconds: length)
      for node in cluster.nodes { try node.releaseDisk(cluster.now) }
      try cluster.run(milliseconds: 1_000)
    }
    #expect(bench.stepDowns == [])
    #expect(cluster.nodes.allSatisfy { $0.peerEvents.isEmpty })
  }

  @Test func aCommonPauseOfOnlyTheWorkersChangesNothing() throws {
    let bench = try Bench(workers: 2)
    for isStalled in [true, false] {
      for node in bench.cluster.nodes { node.workers[0].isStalled = isStalled }
      try bench.cluster.run(milliseconds: 700)
    }
    #expect(bench.stepDowns == [])
  }

  @Test func nodesThatAreAlwaysLateStillDetectASilentPeer() throws {
    let bench = try Bench()
    bench.cluster.loses = { [old = bench.leader] from, to, _ in from == old || to == old }
    for _ in 0..<25 { try bench.pause(milliseconds: 400) }
    #expect(bench.isReplaced && !bench.stepDowns.isEmpty)
    for _ in 0..<40 { try bench.pause(milliseconds: 400) }
    #expect(bench.cluster.nodes.allSatisfy { $0.peerEvents.contains { !$0.isConnected } })
  }

  @Test func theSleepOfAnIdleNodeIsNotAPause() {
    var detector = PauseDetector(RaftSettings())
    let pauses = [1_000, 1_040, 1_440].map { detector.tick(now: .zero + .milliseconds($0))?.length }
    #expect(pauses == [nil, nil, .milliseconds(350)])
  }

  // MARK: Queued data

  @Test(arguments: [1, 2]) func heartbeatsMayWaitBehindData(workers: Int) throws {
    let bench = try Bench(workers: workers)
    bench.cluster.loses = { [old = bench.leader] from, _, frame in
      from == old && frame.type == .peer
    }
    try bench.stream(milliseconds: 1_500)
    #expect(bench.stepDowns == [])
    // The link then fails in that direction.
    try bench.cluster.run(milliseconds: 620)
    #expect(bench.isReplaced)
  }

  @Test func nodesThatMissTicksWaitLongerForABusyLeader() throws {
    let bench = try Bench()
    try bench.pause(milliseconds: 100)
    try bench.stream(milliseconds: 100)
    bench.cluster.loses = { [old = bench.leader] from, _, _ in from == old }
    try bench.cluster.run(milliseconds: 800)
    #expect(bench.stepDowns == [])
    try bench.cluster.run(milliseconds: 500)
    #expect(bench.isReplaced)
  }

  @Test(arguments: [false, true]) func aHungWorkerOfALiveNodeIsReplaced(sendsData: Bool) throws {
    let bench = try Bench(workers: 2)
    bench.cluster.nodes[bench.leader].workers[0].isStalled = true
    try sendsData ? bench.stream(milliseconds: 2_420) : bench.cluster.run(milliseconds: 620)
    #expect(bench.isReplaced)
  }

  /// One node leads 8 busy partitions, whose full windows would add up to 32 MiB.
  @Test(.fullOnly) func busyGroupsShareOneWindow() throws {
    let cluster = try TestCluster(partitions: 32)
    try cluster.run(milliseconds: 3_000)
    let keys = try (1...32).map { try cluster.key(in: GroupID($0)) }.filter {
      cluster.leader(of: $0) == 0
    }.prefix(8)
    try #require(keys.count == 8)
    var sent = 0
    cluster.nodes[1].isDiskStuck = true
    cluster.loses = { from, to, frame in
      if from == 0, to == 1 { sent += frame.payload.count }
      return false
    }
    for _ in 0..<4 {
      for key in keys { try cluster.store(key, Self.large) }
      try cluster.run(milliseconds: 30)
    }
    #expect(sent >> 20 == RaftLimits.nodeInflightBytes >> 20)
  }

  // MARK: Heavy writes

  enum Trouble: CaseIterable { case disk, allDisks, pressure, applies }

  @Test(.fullOnly, arguments: Trouble.allCases)
  func heavyWritesLengthenTheTimeouts(trouble: Trouble) throws {
    let bench = try Bench()
    let cluster = bench.cluster
    for _ in 0..<28 {
      try cluster.store(bench.key, Self.large)
      try cluster.run(milliseconds: 10)
    }
    switch trouble {
    case .disk: cluster.nodes[bench.leader].isDiskStuck = true
    case .allDisks: for node in cluster.nodes { node.isDiskStuck = true }
    case .pressure: cluster.nodes[bench.leader].isUnderPressure = true
    case .applies: cluster.nodes[bench.leader].holdsApplies = true
    }
    _ = try cluster.roundTrip(bench.leader, cluster.put(bench.key, "v"))
    try cluster.run(milliseconds: 3_000)
    #expect(bench.stepDowns == [])
    try cluster.run(milliseconds: 2_400)
    #expect(trouble == .allDisks ? !bench.stepDowns.isEmpty : bench.isReplaced)
  }

  /// The disk hangs, and a write starts every 10 ms.
  @Test(arguments: [(50 << 10, 0), (1 << 20, 3)] as [(Int, UInt64)])
  func onlyHeavyWritesEarnAGracePeriod(bytes: Int, seconds: UInt64) {
    var load = WriteLoad()
    var now = Instant.zero
    for _ in 0..<500 {
      now = now + .milliseconds(10)
      load.began(bytes: bytes, now: now)
    }
    #expect(load.grace(now: now + .seconds(9)) == .seconds(seconds))
    #expect(load.grace(now: now + .seconds(10)) == .zero)
    load.finished(bytes: bytes, now: now)
    #expect(load.grace(now: now) == .seconds(3))
  }

  @Test func followersThatWereJustOverloadedDoNotTakeOver() throws {
    let bench = try Bench()
    let nodes = bench.cluster.nodes
    for node in nodes { node.isUnderPressure = true }
    try bench.cluster.run(milliseconds: 200)
    for at in nodes.indices { nodes[at].isUnderPressure = at == bench.leader }
    try bench.cluster.run(milliseconds: 9_000)
    #expect(bench.stepDowns == [])
    try bench.cluster.run(milliseconds: 1_500)
    #expect(bench.isReplaced)
  }
}
