import KVBase
import KVLog
import Testing

/// The tests of the log detect that a segment with a needed position was recycled.
@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  private func failingSeeds() -> Int {
    var found = 0
    for seed in 0..<20 as Range<UInt64> {
      do {
        var experiment = try LogExperiment(.memory, seed: seed, segmentBytes: 1024)
        if try experiment.run(steps: 400) != nil { found += 1 }
      } catch {
        found += 1
      }
    }
    return found
  }

  @Test func theModelFindsASegmentThatIsRecycledTooEarly() {
    #expect(failingSeeds() == 0)
    #expect(FaultPlanting.with(fault: LogFault.neededSegmentRecycled, failingSeeds) == 20)
  }

  @Test(arguments: LogKind.allCases)
  func aReadAndAStartFindASegmentThatIsRecycledTooEarly(kind: LogKind) throws {
    try FaultPlanting.with(fault: LogFault.neededSegmentRecycled) {
      let log = try TestLog.create(kind, segmentBytes: 1024)
      let quiet = GroupID(2)
      try log.append(.begin(quiet), .entries(quiet, [.test(1)]))
      for i in 0..<100 {
        let span = try log.append(.data(.ap, PartitionID(1), Bytes("value \(i)")))
        try log.log.release(.ap, PartitionID(1), before: span.start)
        try log.log.sync()
      }
      #expect(throws: StorageError.self) { try log.reopened() }
      let error = #expect(throws: StorageError.self) {
        try log.log.read(quiet, from: LogIndex(1), through: LogIndex(1), maxBytes: 1)
      }
      #expect(error?.description.contains("segment was recycled") == true)
    }
  }
}
