import KVBase
import Testing

@testable import KVHost
@testable import KVLog
@testable import KVNodeContract
@testable import KVQuorumAndSagaTests

/// A node that has not written for a while seals its log once.
@Suite struct LogSealTests {
  @Test func anIdleNodeSealsItsLogOnce() {
    var log = NodeLog(TestCluster.configuration(1, of: 3, partitions: 2))
    var milliseconds: UInt64 = 5_000
    func covers(_ count: Int) -> Int {
      var covers = 0
      for _ in 0..<count {
        milliseconds += 10
        var outputs = NodeOutputs()
        log.sealIfDue(now: Instant(nanoseconds: milliseconds * 1_000_000), &outputs)
        if outputs.sealsLog { covers += 1 }
      }
      return covers
    }
    var now: Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
    // The recovered log may lack a seal.
    #expect(covers(100) == 1)
    var outputs = NodeOutputs()
    log.write(LogBatch(), now: Instant(nanoseconds: milliseconds * 1_000_000), &outputs)
    // The log is not sealed while a write is in flight, or immediately after a fast write.
    #expect(covers(200) == 0)
    while log.nextPersisted(through: 1, now: now) != nil {}
    #expect(covers(1) == 1)
    #expect(covers(10_000) == 0)
    log.write(LogBatch(), now: Instant(nanoseconds: milliseconds * 1_000_000), &outputs)
    while log.nextPersisted(through: 2, now: now) != nil {}
    #expect(covers(40) == 0)
    #expect(covers(20) == 1)
  }

  /// Sealing lets recovery detect damage to any acknowledged write of an idle node.
  @Test func damageToAnIdleNodesAcknowledgedWritesIsDetected() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 300)
    let leader = try #require(cluster.leader(of: "a"))
    _ = try cluster.roundTrip(leader, cluster.put("a", "1"), timeout: 200)
    try cluster.run(milliseconds: 100)
    let log = cluster.nodes[leader].log
    let written = log.extent.end - LogFormat.segmentHeaderSize
    try cluster.run(milliseconds: 2_000)
    let before = log.extent.end
    try cluster.run(milliseconds: 2_000)
    #expect(log.extent.end == before, "an idle node keeps writing")
    #expect(try log.reopenedImage() == nil)
    for offset in [0, written / 4, written / 2, written - LogFormat.alignment] {
      try log.damage(at: offset)
      let problem = try log.reopenedImage()
      guard case .damaged? = problem else {
        Issue.record("offset \(offset): \(String(describing: problem))")
        return
      }
      try log.damage(at: offset)
    }
  }
}

extension MemoryLog {
  /// Opens a copy of the log's files, and returns the error, or `nil` on success.
  fileprivate func reopenedImage() throws -> StorageError? {
    let directory = MemoryDirectory(files: try directory.contents())
    do throws(StorageError) {
      _ = try MemoryLog.open(in: directory, identity: identity, options: options)
      return nil
    } catch {
      return error
    }
  }
}
