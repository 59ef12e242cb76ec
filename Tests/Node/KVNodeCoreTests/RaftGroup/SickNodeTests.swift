import GoldenBytes
import KVBase
import KVCommand
import KVWire
import TestSupport
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct SickNodeTests {
  private static let configuration = TestCluster.configuration(1, of: 3, partitions: 1)

  private func disk(_ milliseconds: UInt64) -> Vitals {
    Vitals(syncTime: .milliseconds(milliseconds))
  }

  private func own(_ vitals: Vitals) -> OwnVitals {
    var own = OwnVitals(network: vitals)
    own.syncs = Waits(lasting: vitals.syncTime, recent: vitals.syncTime, peak: vitals.syncTime)
    return own
  }

  @Test(
    arguments: [
      (200, [1, 1], true), (200, [50, 1], true), (49, [1, 1], false), (200, [200, 200], false),
      (200, [60, 1], false), (200, [1], false), (200, [200, 1, 1, 1], true),
    ] as [(UInt64, [UInt64], Bool)])
  func onlyAMinorityCanBeSlow(time: UInt64, peers: [UInt64], isSlow: Bool) {
    let slow = TimeAmount.milliseconds(time)
    #expect(
      Symptom.diagnose(own(disk(time)), peers: peers.map(disk))
        == (isSlow ? .slowDisk(slow) : nil))
    let distances = peers.map { Vitals(roundTrip: .milliseconds($0)) }
    #expect(
      Symptom.diagnose(own(Vitals(roundTrip: slow)), peers: distances)
        == (isSlow ? .slowNetwork(slow) : nil))
  }

  @Test func aSlowDiskStaysSlowWhenAnotherNodeDies() {
    let vitals = own(Vitals(syncTime: .milliseconds(200), unreachable: [NodeID(2)]))
    let peer = Vitals(syncTime: .milliseconds(1), unreachable: [NodeID(2)])
    let found = Symptom.diagnose(vitals, peers: [peer], known: .diskSlow)
    #expect(found == .slowDisk(.milliseconds(200)))
  }

  @Test func aDeadNodeIsNotABrokenLink() {
    let cutOff = Vitals(unreachable: [NodeID(2)])
    #expect(
      Symptom.diagnose(own(cutOff), peers: [Vitals()])
        == .brokenLinks(to: [NodeID(2)]))
    #expect(Symptom.diagnose(own(cutOff), peers: [cutOff]) == nil)
    #expect(Symptom.diagnose(own(cutOff), peers: [cutOff, cutOff, Vitals()]) == nil)
  }

  /// Returns the second in which node 1 of three raises an alarm, or `nil` after a minute. Each
  /// node syncs without a break. `syncTime` gets its index, the time and its count of syncs.
  private func secondOfAlarm(_ syncTime: (Int, UInt64, Int) -> UInt64) -> UInt64? {
    var monitor = SicknessMonitor()
    var status = NodeStatus(Self.configuration)
    for peer in UInt32(2)...3 { status.peers.set(NodeID(peer), nil, isRefusing: false, now: .zero) }
    var outputs = NodeOutputs()
    var disks = (0..<3).map {
      (meter: WaitMeter(), start: UInt64(0), time: syncTime($0, 0, 0), n: 0)
    }
    for time in stride(from: UInt64(0), to: 60_000, by: 500) {
      let now = Instant.zero + .milliseconds(time)
      for at in disks.indices {
        var disk = disks[at]
        while disk.start + disk.time <= time {
          disk.meter.add(.milliseconds(disk.time), in: .milliseconds(disk.time))
          disk.start += disk.time
          disk.n += 1
          disk.time = syncTime(at, disk.start, disk.n)
        }
        disk.meter.tick(unfinished: .zero + .milliseconds(disk.start), now: now)
        disks[at] = disk
        guard at > 0 else { continue }
        let notice = VitalsNotice(
          from: NodeID(UInt32(at + 1)), to: status.node,
          vitals: Vitals(syncTime: disk.meter.waits.peak), condition: .healthy)
        monitor.receive(notice, now: now)
      }
      var vitals = OwnVitals(network: Vitals())
      vitals.syncs = disks[0].meter.waits
      _ = monitor.update(vitals, status, now: now, &outputs)
      if monitor.alarm(status) != nil { return time / 1000 }
    }
    return nil
  }

  @Test(arguments: [(1, 1), (2, 3), (1, 3), (1, 20)])
  func aDiskIsSlowIfSomeOfItsSyncsAre(slow: Int, of count: Int) throws {
    let second = secondOfAlarm { node, _, sync in node == 0 && sync % count < slow ? 450 : 10 }
    #expect(try #require(second) < 10)
  }

  @Test(arguments: [(1000, 3000), (2000, 6000), (3000, 10_000)] as [(UInt64, UInt64)])
  func burstsCountUnlessAllDisksHaveThem(length: UInt64, period: UInt64) throws {
    let alone = secondOfAlarm { node, time, _ in node == 0 && time % period < length ? 200 : 10 }
    #expect(try #require(alone) < 20)
    let inTurn = secondOfAlarm { node, time, _ in
      (time + UInt64(node) * period / 3) % period < length ? 200 : 10
    }
    #expect(inTurn == nil)
  }

  @Test(arguments: UInt64(1)...5) func equallyErraticDisksAreNotSlow(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    #expect(secondOfAlarm { _, _, _ in random.chance(1, in: 40 * seed) ? 300 : 10 } == nil)
  }

  @Test(arguments: [100, 900, 3000] as [UInt64]) func oneSlowSyncChangesNothing(time: UInt64) {
    #expect(secondOfAlarm { node, _, sync in node == 0 && sync == 100 ? time : 10 } == nil)
    var meter = WaitMeter()
    meter.add(.milliseconds(time), in: .milliseconds(time))
    for second in UInt64(0)...30 { meter.tick(now: .zero + .seconds(second)) }
    #expect(meter.waits.lasting == .zero)
  }

  /// The loop ticks every 10 ms while it runs, and then misses its ticks for `late` ms.
  @Test(
    arguments: [
      (50, 50, 0, true), (30, 30, 0, true), (10, 90, 0, true), (150, 50, 0, true),
      (50, 50, 50, false), (10, 200, 200, false), (10, 3, 0, false), (30_000, 5000, 0, false),
      (10, 120, 40, false), (30, 70, 8, true),
    ] as [(UInt64, UInt64, UInt64, Bool)])
  func onlyPausesWithoutWorkMakeACPUSlow(runs: UInt64, late: UInt64, works: UInt64, isSlow: Bool) {
    var pauses = PauseMeter()
    var gauges = NodeGauges()
    var now = Instant.zero
    while now < .zero + .seconds(10) {
      for _ in 0..<runs / 10 {
        now = now + .milliseconds(10)
        pauses.tick(gauges, now: now)
      }
      now = now + .milliseconds(late)
      gauges.cpuTime = gauges.cpuTime + .milliseconds(works)
    }
    pauses.tick(gauges, now: now)
    // The pauses also lengthen the syncs.
    var vitals = own(disk(isSlow ? late : 0))
    vitals.pauses = pauses.meter.waits
    #expect(
      Symptom.diagnose(vitals, peers: [Vitals(), Vitals()])?.kind == (isSlow ? .cpuSlow : nil))
    let equal = Vitals(syncTime: vitals.syncs.peak, pauseTime: vitals.pauses.peak)
    #expect(Symptom.diagnose(vitals, peers: [equal, equal]) == nil)
  }

  @Test func aRelapseDoublesTheRecoveryTimeAndABusyNodeIsNotSick() {
    var monitor = SicknessMonitor()
    var status = NodeStatus(Self.configuration)
    var now = Instant.zero
    for peer in UInt32(2)...3 { status.peers.set(NodeID(peer), nil, isRefusing: false, now: now) }
    /// Returns the milliseconds until the node's state changes, or `nil` after a minute.
    func change(with vitals: OwnVitals) -> UInt64? {
      let began = now
      var outputs = NodeOutputs()
      while now - began < .seconds(60) {
        now = now + .milliseconds(500)
        guard case .sick(let sick, _)? = monitor.update(vitals, status, now: now, &outputs) else {
          continue
        }
        status.peers.sick = sick
        return (now - began).milliseconds
      }
      return nil
    }
    var busy = own(disk(200))
    busy.isBusy = true
    #expect(change(with: busy) == nil)
    #expect(change(with: own(disk(1))) == nil)
    for recovery in [10_000, 20_000, 40_000] as [UInt64] {
      #expect(change(with: own(disk(200))) == 3500)
      #expect(monitor.alarm(status)?.kind == .diskSlow)
      #expect(monitor.refusal(on: status.node, isStalled: false)?.cause == .slowDisk)
      #expect(change(with: own(disk(1))) == recovery)
      #expect(monitor.refusal(on: status.node, isStalled: false) == nil)
    }
  }

  /// A peer that is not admitted yet sends no notices.
  @Test func aPeerWithoutANoticeIsNoWitnessOfABrokenLink() {
    var monitor = SicknessMonitor()
    var status = NodeStatus(Self.configuration)
    for peer in UInt32(2)...3 { status.peers.set(NodeID(peer), nil, isRefusing: false, now: .zero) }
    var outputs = NodeOutputs()
    for second in UInt64(0)...10 {
      let vitals = own(Vitals(unreachable: [NodeID(2)]))
      _ = monitor.update(vitals, status, now: .zero + .seconds(second), &outputs)
    }
    #expect(monitor.alarm(status) == nil)
  }

  /// `TestCluster` drops all datagrams, so gossip cannot probe through the third node.
  @Test(.fullOnly, arguments: [false, true])
  func leadersLeaveBothEndsOfABrokenLinkAndReturn(isOneWay: Bool) throws {
    let cluster = try TestCluster()
    func leaders() -> Set<Int?> { Set((0...4).map { cluster.leader(of: GroupID($0), seenBy: 2) }) }
    func alarms() -> [[Alarm.Kind]] { cluster.nodes.map { $0.core.health.alarms.map(\.kind) } }
    try cluster.run(milliseconds: 4000)
    #expect(leaders() == [0, 1, 2])
    try cluster.cutDial(0, 1)
    if !isOneWay { try cluster.cutDial(1, 0) }
    try cluster.run(milliseconds: 8000)
    #expect(leaders() == [2])
    #expect(alarms() == [[.linkBroken], [.linkBroken], []])
    cluster.cut = []
    try cluster.run(milliseconds: 15_000)
    #expect(leaders() == [0, 1, 2])
    #expect(alarms() == [[], [], []])
  }

  @Test(.fullOnly) func anOverloadedLeaderDoesNotHandOverToASickNode() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 4000)
    try cluster.cutDial(0, 1)
    try cluster.cutDial(1, 0)
    try cluster.run(milliseconds: 8000)
    cluster.nodes[2].notes = []
    cluster.nodes[2].isUnderPressure = true
    try cluster.run(milliseconds: 12_000)
    #expect(cluster.nodes[2].notes.filter { $0.hasPrefix("stepped down") } == [])
  }

  @Test(arguments: [0, 1]) func aStoppingLeaderPrefersAHealthySuccessor(sick: Int) throws {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3000)
    let leader = try #require(cluster.leader(of: GroupID(1)))
    let others = [0, 1, 2].filter { $0 != leader }
    let notice = VitalsNotice(
      from: NodeID(UInt32(others[sick] + 1)), to: NodeID(UInt32(leader + 1)), vitals: disk(200),
      condition: .slow)
    try cluster.feed(.vitals(notice))
    try cluster.run(milliseconds: 600)
    try cluster.nodes[leader].feed(.shutdown, cluster.now)
    try cluster.run(milliseconds: 100)
    #expect(cluster.leader(of: GroupID(1), seenBy: others[0]) == others[1 - sick])
  }

  @Test func aNodeWithAStalledDiskRefusesRequestsWithoutStartingThem() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 500)
    let keyspace = try cluster.createAPKeyspace("carts", APSettings())
    cluster.nodes[0].isDiskStuck = true
    // A write at `one` waits for the coordinator's own copy, but only for a while.
    let streams = try cluster.sendPuts(keyspace, [("other", "v")], at: 0, .one)
    try cluster.run(milliseconds: 200)
    #expect(cluster.replies(streams, at: 0).isEmpty)
    try cluster.run(milliseconds: 1000)
    guard case .stored? = cluster.replies(streams, at: 0).first else {
      throw TestCluster.TestFailure("the copies of the other replicas did not count")
    }
    var read = cluster.get("a", .stale)
    guard case .read? = try cluster.roundTrip(0, read) else {
      throw TestCluster.TestFailure("the node refused a client that has no alternative")
    }
    read.hasAlternative = true
    #expect(try cluster.roundTrip(0, read)?.refusedCause == .slowDisk)
    #expect(try cluster.apPut(keyspace, "v", at: 0, .quorum)?.refusedCause == .slowDisk)
    var write = cluster.mutation(.mutate(keyspace: keyspace, key: "a", .put(value: "v")))
    write.hasAlternative = true
    #expect(try cluster.roundTrip(0, write)?.refusedCause == .slowDisk)
    try cluster.run(milliseconds: 100)
    let get = Request(.read(.get(keyspace: keyspace, key: "a")), consistency: .quorum)
    guard case .values(let found, _)? = try cluster.roundTrip(1, get, timeout: 500) else {
      throw TestCluster.TestFailure("the healthy replicas did not serve a read")
    }
    #expect(found.values.isEmpty)
  }

  @Test func theNoticeMatchesItsGoldenBytes() throws {
    var samples: [(name: String, bytes: String)] = []
    for (name, pause) in [("notice", 0), ("notice-with-pauses", 40)] {
      let vitals = Vitals(
        syncTime: .milliseconds(200), pauseTime: .milliseconds(UInt64(pause)),
        roundTrip: .microseconds(300), unreachable: [NodeID(3)])
      let notice = PeerPayload.vitals(
        VitalsNotice(from: NodeID(1), to: NodeID(2), vitals: vitals, condition: .slow))
      var writer = ByteWriter()
      var envelope: PeerEnvelope?
      notice.encode(after: &envelope, into: &writer)
      var reader = ByteReader(Bytes(writer.bytes))
      #expect(try PeerPayload(from: &reader, after: &envelope) == notice)
      samples.append((name, writer.take().hexadecimal))
    }
    #expect(try GoldenBytes.problems("vitals", version: 6, samples) == [])
  }
}

extension Reply {
  fileprivate var refusedCause: FailureCause? {
    if case .failed(let failure) = self, failure.notStarted { failure.cause } else { nil }
  }
}
