import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test(arguments: [nil, UsageFault.grantPrefixIgnored])
  func aKeyOutsideOfTheGrantIsReported(fault: UsageFault?) {
    var sampler = LoadSampler(seed: 7, now: .zero)
    for key: Bytes in ["a/1", "b/1", "b/1"] where sampler.selects(now: .zero) {
      sampler.add(key, in: .default, PartitionID(0), isWrite: true)
    }
    let rights = UsageRights(mayMonitor: false, grants: [Grant(.read, .default, prefix: "a/")])
    let report = FaultPlanting.with(fault: fault) { sampler.report(now: .zero, rights) }
    #expect(report.load.map(\.key) == (fault == nil ? ["a/1"] : ["b/1", "a/1"]))
  }

  @Test(arguments: ScriptTimeFault.allCases)
  func aScriptSeesNoLaterTime(fault: ScriptTimeFault) throws {
    let times = try FaultPlanting.with(fault: fault) { try ScriptTimeTests().timesOfAllStages() }
    #expect(times != Set(times).sorted())
  }

  @Test(arguments: AtomicReadFault.allCases)
  func anAtomicReadBreaks(fault: AtomicReadFault) throws {
    let schedule = try AtomicReadTests().schedule(for: fault)
    let outcome = try FaultPlanting.with(fault: fault, schedule.run)
    #expect(outcome == schedule.faulty)
  }

  @Test(arguments: TwoPhaseFault.allCases)
  func aTransactionAcrossPartitionsBreaks(fault: TwoPhaseFault) throws {
    let schedule = try TwoPhaseRuleTests().schedule(for: fault)
    let outcome = try FaultPlanting.with(fault: fault, schedule.run)
    #expect(outcome == schedule.faulty)
  }

  @Test func aLargeDeleteEndsALease() throws {
    let survives = try FaultPlanting.with(fault: HistoryStepFault.stepsAgeLeases) {
      try LeasePauseTests().leaseSurvivesSlowDelete()
    }
    #expect(!survives)
  }

  @Test func abandonedScansRun() throws {
    let test = try FairReadTests()
    let results = try FaultPlanting.with(fault: ReadFault.abandonedReadsRun) {
      try test.results(of: .count, after: .cancellation)
    }
    #expect(results == 4)
  }

  @Test func oneUserTakesAllReadThreads() throws {
    let test = try FairReadTests()
    let jobs = try FaultPlanting.with(fault: ReadFault.userSharesIgnored) {
      try test.jobs(of: .count)
    }
    #expect(jobs == (8, false))
  }

  @Test func aWriteWaitsForAllScanningWrites() throws {
    let test = try FairReadTests()
    let ahead = try FaultPlanting.with(fault: ReadFault.scanningWritesUnlimited) {
      try test.scanningWritesAhead()
    }
    #expect(ahead == 20)
  }

  /// The leader reaches one of its four followers, so its data may be out of date.
  @Test(arguments: [nil, QuiescenceFault.sharedRoundUnconfirmed])
  func aLeaderWithoutAMajorityCountsAsFresh(fault: QuiescenceFault?) throws {
    let cluster = try TestCluster(nodes: 5, partitions: 1) { $0.replication = 5 }
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let meta = try #require(cluster.leader(of: GroupID.meta))
    let side = [leader, meta == leader ? (leader + 1) % 5 : meta]
    cluster.loses = { from, to, _ in side.contains(from) != side.contains(to) }
    let reply = try FaultPlanting.with(fault: fault) {
      try cluster.run(milliseconds: 250)
      return try #require(try cluster.roundTrip(leader, Self.freshGet))
    }
    #expect((reply.refusal == nil) == (fault != nil))
  }

  @Test(arguments: [nil, QuiescenceFault.sharedDigestIgnored])
  func aHeartbeatOfOtherReplicasIsConfirmed(fault: QuiescenceFault?) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 4_000)
    let leader = try #require(cluster.leader(of: "k"))
    let at = (leader + 1) % 3
    let from = cluster.nodes[leader].configuration.node
    let follower = cluster.nodes[at]
    let link = try #require(
      cluster.transports.others.first {
        $0.key.node == leader && $0.key.connection.rawValue >= 1 << 63 && $0.value.node == at
      })
    var writer = ByteWriter()
    var written = PeerEnvelope?.none
    var read = PeerEnvelope?.none
    SharedHeartbeat(
      from: from, to: follower.configuration.node, kind: .request, round: 1, digest: 1
    )
    .encode(after: &written, into: &writer)
    let frame = Frame(type: .peer, stream: 0, payload: writer.take())
    try FaultPlanting.with(fault: fault) {
      try follower.feed(.frame(link.value.connection, frame), cluster.now)
    }
    var reader = ByteReader(try #require(follower.frames.last).frame.payload)
    guard case .heartbeat(let response) = try PeerPayload(from: &reader, after: &read) else {
      Issue.record("the follower did not respond")
      return
    }
    #expect(response.kind == (fault == nil ? .refusal : .confirmation))
  }

  @Test(arguments: [nil, WorkerFault.replicasMadeApart])
  func aCrashLeavesSomeOfTheFirstReplicas(fault: WorkerFault?) throws {
    let cluster = try TestCluster(nodes: 1, partitions: 8, down: 0..<1) {
      $0.workers = WorkerLayout(count: 3)
    }
    cluster.nodes[0].workers[1].isStalled = true
    try FaultPlanting.with(fault: fault) {
      try cluster.setUp(0)
      try cluster.run(milliseconds: 1_500)
    }
    try cluster.restart(0, losingPower: true)
    try cluster.run(milliseconds: 1_500)
    #expect((cluster.nodes[0].replicas.count == 9) == (fault == nil))
  }

  @Test(arguments: [nil, WorkerFault.workerQueueUnbounded])
  func aStalledWorkerCollectsRequests(fault: WorkerFault?) throws {
    let cluster = try TestCluster.withWorkers(2, nodes: 1) { $0.memory.queuedBytes = 128 << 10 }
    let stalled = try cluster.key(ofWorker: 1)
    let served = try cluster.key(ofWorker: 0)
    cluster.nodes[0].workers[0].isStalled = true
    let streams = try FaultPlanting.with(fault: fault) {
      try cluster.send((0..<100).map { _ in cluster.get(stalled) }, at: 0)
    }
    let refusals = cluster.replies(streams, at: 0).compactMap(\.refusal)
    #expect(refusals.count == (fault == nil ? 68 : 0) && refusals.allSatisfy(\.notStarted))
    try cluster.store(served)
    // Ticks and maintenance stop at twice the limit.
    try cluster.run(milliseconds: 5_000)
    #expect(cluster.nodes[0].workers[0].messages.flatMap(\.items).count <= 100)
  }

  @Test(arguments: [nil, WorkerFault.stalledWorkerWatched])
  func aWatchWaitsOnAStalledWorker(fault: WorkerFault?) throws {
    let cluster = try TestCluster.withWorkers(2)
    cluster.nodes[0].workers[0].isStalled = true
    try FaultPlanting.with(fault: fault) { try cluster.run(milliseconds: 1_100) }
    let parts = try FaultPlanting.with(fault: fault) {
      try cluster.poll([cluster.key(ofWorker: 1)])
    }
    #expect(parts?.map(\.status) == (fault == nil ? [.unavailable] : nil))
  }

  @Test(arguments: [nil, WorkerFault.workerSagasUnchecked])
  func aSagaOfOtherKeysIsRead(fault: WorkerFault?) throws {
    let cluster = try TestCluster.secured(workers: 2)
    let admin = try cluster.admin()
    try admin.addUser("part", Grant(.read, nil, prefix: "a/"))
    _ = try admin.roundTrip(cluster.mutation(AuthorizationTests.saga("s", ["c/1"])))
    let part = try TestConnection(cluster, token: "token-part")
    let reply = try FaultPlanting.with(fault: fault) {
      try #require(try part.roundTrip(Request(.read(.get(keyspace: .sagas, key: "s")))))
    }
    #expect(reply.refusal?.code == (fault == nil ? .permissionDenied : nil))
  }

  /// The two quorums share only the third node, and the first write's coordinator is ahead.
  @Test(arguments: [nil, WorkerFault.clockOfOneWorker])
  func aLaterQuorumWriteLoses(fault: WorkerFault?) throws {
    let cluster = try TestCluster.withWorkers(2)
    let carts = try cluster.createAPKeyspace("carts", APSettings())
    let key = try cluster.key(ofWorker: 1)
    cluster.nodes[0].wallAhead = 200
    try FaultPlanting.with(fault: fault) {
      for (node, value) in [(0, Bytes("first")), (1, Bytes("second"))] {
        cluster.loses = { from, to, _ in from == 1 - node || to == 1 - node }
        _ = try TestCluster.receipt(
          cluster.apPut(carts, value, at: node, .quorum, key: key))
      }
    }
    let reply = try cluster.apGet(carts, at: 2, .quorum, key: key)
    #expect(try TestCluster.values(reply) == [fault == nil ? "second" : "first"])
  }

  @Test(arguments: [nil, UnwrittenHistoryFault.restoreSkipsUnwritten], [false, true])
  func revisionsRepeatAfterARestore(fault: UnwrittenHistoryFault?, ofCluster: Bool) throws {
    try expectRepeatedRevisions(with: fault) {
      try ofCluster ? $0.restoreCluster() : $0.restoreKeyspace()
    }
  }

  @Test(arguments: [nil, UnwrittenHistoryFault.copySkipsUnwritten])
  func revisionsRepeatAfterACopy(fault: UnwrittenHistoryFault?) throws {
    try expectRepeatedRevisions(with: fault) { try $0.startFromCopy() }
  }

  private func expectRepeatedRevisions(
    with fault: UnwrittenHistoryFault?, after event: (UnwrittenHistoryTests) throws -> Void
  ) throws {
    let history = try UnwrittenHistoryTests()
    let reply = try FaultPlanting.with(fault: fault) {
      try event(history)
      return try history.firstPut()
    }
    let raised = HistorySettings.revision(atMicroseconds: history.restoredAt)
    #expect((reply.revision <= raised) == (fault != nil))
  }

  private static let freshGet = Request(
    .read(.get(keyspace: .default, key: "k")), consistency: .stale, maximumAge: .milliseconds(130))
}
