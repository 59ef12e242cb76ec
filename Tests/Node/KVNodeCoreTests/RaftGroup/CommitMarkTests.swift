import KVBase
import KVCommand
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A node that restarts without a majority recovers its state from its log and its commit marks.
@Suite struct CommitMarkTests {
  @Test func aSurvivorKeepsItsRecordsAndKeyspacesButAppliesNoUncommittedEntry() throws {
    let survivor = try Survivor()
    try survivor.loseMajority()
    for _ in 1...2 {
      try survivor.crash()
      #expect(survivor.node.map.keyspace(named: "carts")?.id == survivor.carts)
      #expect(try survivor.read("a") == .found)
      #expect(try survivor.read("b") == .missing)
      let cart = try survivor.cluster.apGet(survivor.carts, at: survivor.at, .one)
      #expect(try TestCluster.values(cart) == ["1"])
    }
  }

  @Test(.fullOnly) func marksAreSavedTwicePerSecondUnderLoadAndNeverWhenIdle() throws {
    let survivor = try Survivor()
    let cluster = survivor.cluster
    let idle = survivor.node.commitMarks.count
    try cluster.run(milliseconds: 1000)
    #expect(survivor.node.commitMarks.count == idle)
    for number in 0..<40 {
      _ = try cluster.roundTrip(survivor.at, cluster.put(Bytes("k\(number)"), "1"))
      try cluster.run(milliseconds: 50)
    }
    #expect(survivor.node.commitMarks.count == idle + 4)
    try survivor.loseMajority()
    try survivor.crash()
    #expect(try survivor.read("k29") == .found)
  }

  @Test func aSaveIsRepeatedOnceTheDiskHasSpace() throws {
    let survivor = try Survivor()
    survivor.node.hasSpaceForMarks = false
    _ = try survivor.cluster.roundTrip(survivor.at, survivor.cluster.put("c", "1"))
    try survivor.cluster.run(milliseconds: 600)
    survivor.node.hasSpaceForMarks = true
    try survivor.cluster.run(milliseconds: 600)
    try survivor.loseMajority()
    try survivor.crash()
    #expect(try survivor.read("c") == .found)
  }

  enum Defect: CaseIterable { case missing, otherDirectory, laterStart, otherTerm, beyondLog }

  @Test(.fullOnly, arguments: Defect.allCases)
  func withoutAUsableMarkReadsFailUntilThereIsALeader(_ defect: Defect) throws {
    let survivor = try Survivor()
    try survivor.loseMajority()
    try survivor.crash {
      switch defect {
      case .missing: $0.commitMarks = nil
      case .otherDirectory: $0.commitMarks?.directoryID += 1
      case .laterStart: $0.commitMarks?.start += 1
      case .otherTerm: $0.commitMarks?.marks[1].term = Term(99)
      case .beyondLog: $0.commitMarks?.marks[1].index = LogIndex(99)
      }
    }
    #expect(survivor.node.report(survivor.group, survivor.cluster.now)?.applied == .zero)
    #expect(try survivor.read("a") == .incomplete)
    #expect(try survivor.read("a", .session) == .incomplete)
    // The marks of the restarted process must not pass the incomplete state off as recent.
    try survivor.crash()
    #expect(try survivor.read("a") == .incomplete)
    try survivor.cluster.setUp(survivor.others[0])
    try survivor.cluster.run(milliseconds: 2000)
    #expect(try survivor.read("a") == .found)
  }

  /// A release that saves no marks has run on the directory in the meantime.
  @Test func olderMarksAreReplayedButDoNotVouchForTheRestOfTheLog() throws {
    let survivor = try Survivor()
    let applied = survivor.node.report(survivor.group, survivor.cluster.now)?.applied
    try survivor.loseMajority()
    try survivor.crash { $0.lineage.starts.recordStart(nonce: 1, logEnd: .zero) }
    #expect(survivor.node.report(survivor.group, survivor.cluster.now)?.applied == applied)
    #expect(survivor.node.map.keyspace(named: "carts") != nil)
    #expect(try survivor.read("a") == .incomplete)
  }

  @Test func aFlushedStateNeedsNoMarks() throws {
    let survivor = try Survivor()
    try survivor.node.flushState(survivor.cluster.now)
    for other in survivor.others { try survivor.cluster.setDown(other) }
    try survivor.crash { $0.commitMarks = nil }
    #expect(try survivor.read("a") == .found)
  }

  @Test(.fullOnly) func aDiscardedTailEndsTheWait() throws {
    let survivor = try Survivor()
    try survivor.loseMajority()
    for _ in 1...5 {
      _ = try survivor.cluster.roundTrip(survivor.at, survivor.cluster.put("b", "1"))
    }
    try survivor.cluster.setDown(survivor.at)
    for other in survivor.others { try survivor.cluster.setUp(other) }
    // The other two nodes must notice their closed connections, and elect a leader.
    try survivor.cluster.run(milliseconds: 4000)
    let leader = survivor.cluster.leader(of: survivor.group, seenBy: survivor.others[0])
    try #require(survivor.others.contains { $0 == leader })
    let tail = try #require(survivor.node.report(survivor.group, survivor.cluster.now)).last
    try survivor.crash { $0.commitMarks = nil }
    try survivor.cluster.run(milliseconds: 2000)
    let report = try #require(survivor.node.report(survivor.group, survivor.cluster.now))
    #expect(report.applied > .zero && report.applied < tail)
    let outcomes = try [survivor.read("a"), survivor.read("b")]
    #expect(outcomes == [.found, .missing])
  }

  @Test func aNewLearnerDoesNotReportRecordsAsMissing() throws {
    var bench = WorkerBench()
    let set = ReplicaSet(epoch: Epoch(1), voters: [WorkerBench.other], learners: [WorkerBench.own])
    bench.feed(.addReplica(GroupID(1), WorkerBench.own, set))
    let stream = bench.get(.stale)
    let failure = try TestCluster.failure(bench.endTurn().asked.answers()[stream])
    #expect(failure.message.hasPrefix("replica is incomplete"))
  }

  @Test func theFileHasAFixedFormatAndAnyDamageIsDetected() throws {
    let mark = CommitMarks.Mark(group: GroupID(3), index: LogIndex(4), term: Term(5))
    let marks = CommitMarks(directoryID: 1, start: 2, marks: [mark])
    let bytes = marks.encoded
    let fields: [(value: UInt8, size: Int)] = [
      (1, 1), (1, 8), (2, 8), (1, 4), (3, 4), (4, 8), (5, 8),
    ]
    let expected = fields.flatMap { [UInt8](repeating: 0, count: $0.size - 1) + [$0.value] }
    #expect(Array(bytes.dropLast(8)) == expected)
    #expect(try CommitMarks(decoding: Bytes(bytes)) == marks)
    for at in bytes.indices {
      var flipped = bytes
      flipped[at] ^= 1
      for damaged in [flipped, Array(bytes[..<at])] {
        #expect(throws: WireError.self) { try CommitMarks(decoding: Bytes(damaged)) }
      }
    }
  }
}
