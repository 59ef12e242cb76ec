import GoldenBytes
import KVAPEngine
import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVWire
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct HeldWriteTests {
  @Test(arguments: [1, 3]) func aWriteIsHeldOnlyDuringAFailure(workers: Int) throws {
    let test = try SloppyCluster { $0.workers = WorkerLayout(count: workers) }
    let generation = test.report?.generation
    #expect(try test.store("k", "v").responders == [NodeID(UInt32(test.replica + 1))])
    #expect(test.report?.generation == generation)
    try test.isolate(test.holder)
    #expect(try test.store("k", nil).isHeld)
    #expect(test.report?.generation != generation)
    try test.heal()
    try test.run(seconds: 6)
    #expect(try test.values("k").isEmpty && test.tombstones == 0)
  }

  @Test(arguments: [(true, Consistency.quorum), (true, .all), (false, .one)])
  func otherWritesStayStrict(isSloppy: Bool, level: Consistency) throws {
    let test = try SloppyCluster(APSettings(isSloppy: isSloppy))
    #expect(try test.write("k", "v", level: level)?.refusal?.reason == .notReplica)
  }

  @Test func theLimitAndAFullDiskRefuseNewWrites() throws {
    let test = try SloppyCluster { $0.heldLimitBytes = 1500 }
    try test.isolate(test.holder)
    for key: Bytes in ["a", "b"] { try test.store(key, "v") }
    let refusal = try #require(test.write("c", "v")?.refusal)
    #expect(refusal.notStarted && refusal.message.contains("--held-limit"))
    try test.cluster.fill([test.holder], to: .full)
    try test.heal()
    #expect(try test.write("c", "v")?.diskFullReason != nil)
    #expect(try ["a", "b", "c"].map { try test.values($0) } == [["v"], ["v"], []])
  }

  @Test func aHolderLimitsItsSiblingsAndAReplicaRefusesNone() throws {
    let settings = APSettings(conflict: .siblings, isSloppy: true)
    let test = try SloppyCluster(settings) { $0.replicaLimits.siblings = 2 }
    try test.isolate(test.holder)
    for node in [test.holder, test.replica] {
      for _ in 0..<2 { try test.store("k", "v", at: node) }
      #expect(try test.write("k", "v", at: node)?.refusal?.message.contains("siblings") == true)
    }
    try test.heal()
    #expect(try test.values("k").count == 4)
  }

  @Test func aConnectedHolderObeysTheSiblingLimitOfTheReplica() throws {
    let settings = APSettings(conflict: .siblings, isSloppy: true)
    let test = try SloppyCluster(settings) { $0.replicaLimits.siblings = 2 }
    for _ in 0..<2 { try test.store("k", "v") }
    #expect(try test.write("k", "v")?.refusal?.notStarted == true)
    try test.cluster.restart(test.holder, losingPower: true)
    try test.run(seconds: 3)
    let found = try test.found("k")
    #expect(found.values.count == 2)
    try test.store("k", "merged", terms: APRequestOptions(context: found.context))
    #expect(try test.values("k") == ["merged"])
  }

  @Test func aDuplicateOfARefusedDeliveryHasNoEffect() throws {
    let settings = APSettings(conflict: .siblings, isSloppy: true)
    let test = try SloppyCluster(settings) { $0.replicaLimits.siblings = 1 }
    try test.store("k", "first")
    var delivery: HolderMessage.Body?
    test.cluster.loses = { _, _, frame in
      for body in SloppyCluster.holderMessages(in: frame) {
        if case .deliver = body { delivery = body }
      }
      return false
    }
    #expect(try test.write("k", "refused")?.refusal != nil)
    let context = try test.found("k").context
    try test.store("k", nil, at: test.replica, terms: APRequestOptions(context: context))
    try test.inject(try #require(delivery), from: test.holder, to: test.replica)
    #expect(try test.values("k").isEmpty)
  }

  /// The driver's marks date from before its outage, so its first round covers no missed write.
  @Test func roundsContinueUntilTheyCoverAnOutageOfTheirDriver() throws {
    let test = try SloppyCluster { $0.hintKeepBytes = 0 }
    try test.change(.setReplication(2))
    try test.run(seconds: 4)
    try test.store("first", "v")
    try test.run(seconds: 8)
    let driver = Int(test.cluster.nodes[0].map.replicaSets[1].voters[0].node.rawValue) - 1
    try test.isolate(driver)
    try test.store("missed", "v", at: test.replica + test.spare - driver)
    try test.run(seconds: 3)
    try test.heal()
    try test.run(seconds: 4)
    #expect(try test.values("missed", at: driver) == ["v"])
  }

  @Test func aBacklogLeavesInBoundedWindows() throws {
    let test = try SloppyCluster()
    try test.isolate(test.holder)
    for number in 0..<100 { try test.store(Bytes("k\(number)"), "v") }
    var sent = 0
    test.cluster.loses = { _, _, frame in
      let count = SloppyCluster.holderMessages(in: frame).count {
        if case .deliver = $0 { true } else { false }
      }
      sent += count
      return count > 0
    }
    try test.heal()
    #expect((64..<75).contains(sent))
    test.cluster.loses = { _, _, _ in false }
    try test.run(seconds: 10)
    #expect(test.report?.writes == 0)
  }

  @Test func anExpiredWriteStillSupersedesOlderValues() throws {
    let test = try SloppyCluster()
    try test.store("k", "old")
    try test.isolate(test.holder)
    try test.store("k", "new", terms: APRequestOptions(timeToLive: .seconds(4)))
    try test.run(seconds: 4)
    try test.heal()
    #expect(try test.values("k").isEmpty)
  }

  /// The session has the time from a write in another partition.
  @Test func aSessionReadOfADroppedKeyDoesNotWaitForARound() throws {
    let test = try SloppyCluster()
    try test.store("k", "old")
    try test.run(seconds: 10)
    let time = HybridTime(milliseconds: test.cluster.now.wallMilliseconds - 1_000)
    let get = Request(
      .read(.get(keyspace: test.keyspace, key: "k")), consistency: .quorum,
      apOptions: APRequestOptions(seen: Version(time: time, replica: ReplicaID(rawValue: 0))))
    #expect(try test.cluster.roundTrip(test.replica, get)?.refusal != nil)
    try test.cluster.run(milliseconds: 200)
    let retry: Reply? = try test.cluster.roundTrip(test.replica, get)
    #expect(try TestCluster.values(retry) == ["old"])
  }

  /// A session reads a key at `quorum` once its token has dropped it.
  @Test(arguments: [Consistency.session, .quorum])
  func aSessionReadFailsUntilTheDelivery(level: Consistency) throws {
    let test = try SloppyCluster()
    try test.store("k", "old")
    try test.isolate(test.holder)
    let get = Request(
      .read(.get(keyspace: test.keyspace, key: "k")), consistency: level,
      apOptions: APRequestOptions(seen: try test.store("k", "new").version))
    #expect(try test.cluster.roundTrip(test.replica, get, timeout: 5000)?.refusal != nil)
    try test.heal()
    guard case .values(let found, _)? = try test.cluster.roundTrip(test.replica, get) else {
      throw TestCluster.TestFailure("the read failed after the delivery")
    }
    #expect(found.values.map(\.value) == ["new"])
  }

  @Test func aDropReportsTheDiscardedWrites() throws {
    let test = try SloppyCluster()
    try test.isolate(test.holder)
    try test.store("k", "v")
    try test.change(.dropKeyspace(name: "carts"))
    try test.heal()
    #expect(test.report?.discarded == 1 && test.report?.state == .off)
    #expect(test.cluster.nodes[test.holder].warnings.contains { $0.contains("discarded the held") })
  }

  @Test func onlyPurgingWaitsForAHolder() throws {
    let test = try SloppyCluster { $0.hintKeepBytes = 0 }
    try test.change(.setReplication(2))
    try test.run(seconds: 6)
    for node in [test.holder, test.spare] { try test.cluster.setDown(node) }
    try test.store("missed", "v", at: test.replica)
    try test.store("deleted", nil, at: test.replica)
    try test.run(seconds: 3)
    try test.cluster.restart(test.spare)
    try test.run(seconds: 6)
    #expect(try test.values("missed", at: test.spare) == ["v"] && test.tombstones == 1)
    let lost = test.cluster.nodes[test.holder].configuration
    try test.change(.replaceMember(lost.node, directoryID: lost.directoryID))
    try test.run(seconds: 5)
    #expect(test.tombstones == 0)
  }

  @Test func aLeavingMemberDeliversFirst() throws {
    let test = try SloppyCluster()
    let node = NodeID(UInt32(test.holder + 1))
    try test.isolate(test.holder)
    try test.store("k", "v")
    try test.change(.removeMember(node))
    try test.run(seconds: 5)
    #expect(test.cluster.nodes[test.replica].map.holder(node)?.isClosing == true)
    try test.heal()
    #expect(try test.values("k") == ["v"])
    #expect(test.cluster.nodes[test.replica].map.member(node) == nil)
  }

  @Test func formatsHaveTheirGoldenBytes() throws {
    let time = HybridTime(0x0102)
    let listing = HolderListing(node: NodeID(2), epoch: Epoch(7))
    let version = Version(time: time, replica: listing.replica)
    let record = APRecord(.lastWriteWins, live: [VersionedValue(version, "v")])
    let write = HeldWrite(
      KeyedRecord(KeyName(KeyspaceID(3), "k"), record), in: PartitionID(4), version: version,
      stableTime: HybridTime(5))
    var samples: [(name: String, bytes: String)] = []
    func add<Value: Equatable>(
      _ name: String, _ value: Value, _ encode: (inout ByteWriter) -> Void,
      _ decode: (inout ByteReader) throws -> Value
    ) throws {
      var writer = ByteWriter()
      encode(&writer)
      let bytes = writer.take()
      var reader = ByteReader(bytes)
      #expect(try decode(&reader) == value && reader.isAtEnd)
      samples.append((name, bytes.hexadecimal))
    }
    let bodies: KeyValuePairs<String, HolderMessage.Body> = [
      "announce": .announce, "confirm": .confirm(Epoch(7), clock: time),
      "query": .query(clock: time), "mark": .mark(listing: Epoch(7), time),
      "closed": .closed(listing: Epoch(7)), "deliver": .deliver(write, mayRefuse: true),
      "delivered": .delivered(version, .late),
    ]
    for (name, body) in bodies {
      let message = HolderMessage(from: NodeID(1), to: NodeID(2), body)
      try add(name, message, message.encode) {
        try HolderMessage(from: &$0, between: message.envelope)
      }
    }
    let entries = APEntries(
      sequence: 1, entries: [.open(listing: Epoch(7), clock: time), .hold(write), .release(time)])
    try add("entries", entries, entries.encode) { try APEntries(decoding: $0.readRest()) }
    var map = ClusterMap.empty
    map.version = .fourth
    map.holders = [listing]
    map.keyspaces = [
      KeyspaceDescriptor(id: .default, name: "a", mode: .ap, apSettings: APSettings(isSloppy: true))
    ]
    try add("map", map, map.encode) { try ClusterMap(from: &$0) }
    let problems = try GoldenBytes.problems(
      "held-writes", version: Int(ClusterVersion.fourth.rawValue), samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }
}
