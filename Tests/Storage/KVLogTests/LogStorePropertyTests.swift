import KVLog
import TestSupport
import Testing

@Suite struct LogStoreProperty {
  /// Runs random operations, with power failures that keep any part of the unsynced data. The log
  /// must recover either its durable state or the state after one of the later batches.
  @Test(arguments: LogKind.allCases, Effort.sample(1, of: [1024, 4096, 32768]))
  func aLogAgreesWithItsModelAcrossPowerFailures(kind: LogKind, segmentBytes: Int) throws {
    var crashes = 0
    var powerCuts = 0
    var tornTails = 0
    var recycled = 0
    for seed in 0..<(kind == .memory ? 20 : 6) as Range<UInt64> {
      var experiment = try LogExperiment(kind, seed: seed, segmentBytes: segmentBytes)
      let difference = try experiment.run(steps: 400)
      #expect(difference == nil, "seed \(seed)")
      crashes += experiment.crashes
      powerCuts += experiment.powerCuts
      tornTails += experiment.tornTails
      recycled += experiment.recycled
    }
    // A run that never reached these cases would prove nothing.
    #expect(crashes > 20)
    #expect(kind == .real || powerCuts > 50)
    #expect(tornTails > 2)
    #expect(recycled > 5)
  }

  /// Shows that the check can fail. A disk that ignores syncs loses data that the log reported as
  /// durable.
  @Test(arguments: [MemoryLogFault.syncsDoNothing, .directorySyncsDoNothing])
  func ignoredSyncsAreDetected(fault: MemoryLogFault) throws {
    var found = 0
    for seed in 0..<20 as Range<UInt64> {
      var experiment = try LogExperiment(.memory, seed: seed, segmentBytes: 1024)
      experiment.fault = fault
      do {
        if try experiment.run(steps: 400) != nil { found += 1 }
      } catch {
        found += 1
      }
    }
    #expect(found > 15)
  }

  @Test func theSameSeedGivesTheSameBytes() throws {
    func image() throws -> LogImage {
      var experiment = try LogExperiment(.memory, seed: 5, segmentBytes: 2048)
      #expect(try experiment.run(steps: 300) == nil)
      return try experiment.log.image
    }
    #expect(try image() == image())
  }
}
