import Glibc
import KVBase
import KVDriver
import KVFiles
import KVLog
import KVLoop
import KVNodeContract
import KVNodeCore
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct LogThreadTests {
  private func persist(_ number: UInt64, kibibytes: Int) -> LogWriter.Work {
    let entry = LogEntry(
      index: LogIndex(number), term: Term(1), kind: .command, logTimeMilliseconds: 0,
      payload: Bytes([UInt8](repeating: 3, count: kibibytes << 10)))
    let record = LogRecord.entries(GroupID(1), [entry])
    return .persist(
      .init(number: number, records: [record], bytes: LogRecordCodec.encodedSize(record)))
  }

  private func makeLog(in directory: borrowing TemporaryDirectory) throws -> FileLog {
    let log = try FileLog.create(
      directory: directory.path + "/log", nodeID: NodeID(1), creationDigest: 1)
    let configuration = GroupConfiguration(voters: [ReplicaID(node: NodeID(1))])
    try log.append([
      .reset(
        GroupID(1), generation: Generation(1), index: .zero, term: .zero,
        configuration: configuration)
    ])
    try log.sync()
    return log
  }

  @Test(arguments: [false, true])
  func theBatchPolicyIsUsedOnlyUnderLoad(isChosenByOperator: Bool) {
    let idlePolicy: Int32 = 5
    let policies = Locked<[Int32]>([])
    NamedThread(name: "test") {
      var parameters = sched_param()
      _ = unsafe sched_setscheduler(0, isChosenByOperator ? idlePolicy : SCHED_OTHER, &parameters)
      var scheduling = BatchScheduling()
      for items in [1, BatchScheduling.loadedItems, 1] {
        for _ in 0..<BatchScheduling.windowBatches { scheduling.count(items: items) }
        policies.withLock { $0.append(sched_getscheduler(0)) }
      }
    }.join()
    let adjusted = [SCHED_OTHER, BatchScheduling.batchPolicy, SCHED_OTHER]
    let kept = [Int32](repeating: idlePolicy, count: 3)
    #expect(policies.withLock { $0 } == (isChosenByOperator ? kept : adjusted))
  }

  /// This holds even if the rewrite exceeds the size limits for one write or one read of the log.
  @Test func aRewriteIsOneBatch() throws {
    let directory = try TemporaryDirectory()
    let log = try makeLog(in: directory)
    try LogThread.execute((1...6).map { persist($0, kibibytes: 1000) }, log) { _ in }
    let data = Bytes([UInt8](repeating: 1, count: Limits.logDataBytes))
    for _ in 0..<3 { try log.append([.data(.ap, PartitionID(0), data)]) }
    let end = log.end
    let batches = log.statistics.batches
    try LogThread.execute([.rewrite(GroupID(1))], log) { _ in }
    #expect(log.statistics.batches == batches + 1)
    #expect(try #require(log.retention(of: .cp(GroupID(1)))?.neededFrom) > end)
    #expect(
      try log.read(GroupID(1), from: LogIndex(1), through: LogIndex(9), maxBytes: .max).count == 6)
  }

  /// The writes that queue up during a slow sync can exceed the size limit of one batch.
  @Test func queuedWritesAreSplitIntoBoundedBatches() throws {
    let directory = try TemporaryDirectory()
    let log = try makeLog(in: directory)
    let before = log.statistics
    let work = (1...32 as ClosedRange<UInt64>).map { persist($0, kibibytes: 1000) }
    var durable: [UInt64] = []
    var syncs = before.syncs
    try LogThread.execute(work, log) {
      durable.append($0.number)
      // Every report of durability follows a new sync.
      #expect(log.statistics.syncs > syncs)
      syncs = log.statistics.syncs
    }
    let batches = log.statistics.batches - before.batches
    let least = (32 * 1000 << 10) / LogLimits.writeBytes
    #expect(batches >= least, "32 MB were written in \(batches) batches")
    #expect(durable.last == 32)
    // Progress is reported often enough that a slow disk is not mistaken for a stalled one.
    for (last, next) in zip([0] + durable, durable) {
      #expect(next > last && next - last <= 8, "durable writes: \(durable)")
    }
    let read = try log.read(GroupID(1), from: LogIndex(1), through: LogIndex(32), maxBytes: .max)
    #expect(read.map(\.index) == (1...32).map { LogIndex(UInt64($0)) })
  }
}
