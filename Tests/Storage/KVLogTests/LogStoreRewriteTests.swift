import KVBase
import KVLog
import Testing

@Suite struct LogStoreRewrite {
  private let busy = GroupID(1)
  private let quiet = GroupID(2)
  /// The entries that remain of three records after a compaction and a truncation.
  private let kept: [LogEntry] = [
    .test(2), .configuration(3, term: 2, .three), .test(4, term: 3),
  ]

  private func fill(_ log: any LogStore, _ indexes: ClosedRange<UInt64>) throws {
    for index in indexes { try log.append([.entries(busy, [.test(index)])]) }
    try log.sync()
    try log.compact(busy, through: LogIndex(indexes.upperBound))
  }

  private func strand(_ log: any LogStore, behind entries: UInt64) throws {
    try log.append([.begin(busy), .begin(quiet), .entries(quiet, [.test(1), .test(2), .test(3)])])
    for entry in kept.dropFirst() { try log.append([.entries(quiet, [entry])]) }
    try log.compact(quiet, through: LogIndex(1))
    try fill(log, 1...entries)
  }

  private func entries(_ log: any LogStore) throws -> [LogEntry] {
    try log.read(quiet, from: LogIndex(2), through: LogIndex(9), maxBytes: .max)
  }

  @Test(arguments: LogKind.allCases) func segmentsAreFreedAndEntriesStay(kind: LogKind) throws {
    let log = try TestLog.create(kind, segmentBytes: 1024)
    try strand(log.log, behind: 100)
    let before = try log.reopened().log.recovered.last?.log
    try log.log.rewrite(quiet)
    #expect(try entries(log.log) == kept)
    try fill(log.log, 101...120)
    #expect(try log.image.count <= 7)
    let reopened = try log.reopened().log
    #expect(try entries(reopened) == kept)
    #expect(reopened.recovered.last?.log == before)
  }

  @Test func aGroupThatFillsMuchOfTheLogIsNotRewritten() throws {
    let log = try TestLog.create(.memory, segmentBytes: 1024).log
    try strand(log, behind: 30)
    for index in 5...100 as ClosedRange<UInt64> {
      try log.append([.entries(quiet, [.test(index, term: 3)])])
    }
    let end = log.end
    for group in [quiet, busy, GroupID(9)] { try log.rewrite(group) }
    #expect(log.end == end)
  }

  /// Covers every step from the rewrite to the reuse of the old segments, for rewrites that start
  /// at different offsets in a segment.
  @Test(arguments: 40...48 as ClosedRange<UInt64>)
  func noPowerFailureLosesAnEntry(filled: UInt64) throws {
    var random = SeededRandom(seed: filled)
    for operations in 0..<40 {
      let log = try MemoryLog.create(
        node: NodeID(1), options: LogOptions(segmentBytes: 1024, saltSeed: 1))
      try strand(log, behind: filled)
      log.inject(.powerCut(afterOperations: operations))
      #expect(throws: StorageError.self) {
        try log.rewrite(quiet)
        try fill(log, filled + 1...filled + 40)
      }
      if operations == 39 { #expect(log.statistics.segmentsRecycled > 0) }
      #expect(try entries(log.crash(tearing: &random)) == kept, "after \(operations) operations")
    }
  }
}
