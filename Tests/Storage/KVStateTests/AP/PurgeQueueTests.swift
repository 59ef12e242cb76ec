import KVBase
import KVLeaderless
import KVState
import Testing

/// Each test starts with 100 tombstones that are due.
@Suite final class PurgeQueueTests {
  private let states: APStates<MemoryState> = APStates(store: MemoryState())
  private var sequence: UInt64 = 0

  init() throws {
    states.pacesPurges = true
    try delete(1...100)
    try apply([.commit(HybridTime(100))])
  }

  private func apply(_ entries: [APEntry]) throws {
    sequence += 1
    try states.run([APEntries(sequence: sequence, entries: entries)])
  }

  private func delete(_ times: ClosedRange<UInt64>) throws {
    let records: [KeyedRecord] = times.map {
      let version: Version = Version(time: HybridTime($0), replica: ReplicaID(rawValue: 1))
      let record: APRecord = APRecord(.lastWriteWins, live: [VersionedValue(version, nil)])
      return KeyedRecord(KeyName(.default, Bytes("k\($0)")), record)
    }
    try apply([.merge(records, stableTime: .zero)])
  }

  /// Returns the number of tombstones afterward.
  private func tick() throws -> Int? {
    for partition in states.startPurge() { try states.runBackgroundTask(partition) }
    let query: APApplyRequest = .init(
      partition: QuorumTestCluster.partition, batches: [], end: .zero)
    return try states.apply([query], tier: .memory).results.last?.tombstones
  }

  @Test func eachTickDeletesAFewRows() throws {
    #expect(states.hasWaitingPurges)
    #expect(try [tick(), tick(), tick(), tick()] == [68, 36, 4, 0])
    #expect(!states.hasWaitingPurges)
  }

  @Test(arguments: [(10, 58), (512, 512)])
  func newTombstonesSpeedItUp(added: Int, remaining: Int) throws {
    try delete(101...UInt64(100 + added))
    #expect(try tick() == remaining)
  }
}
