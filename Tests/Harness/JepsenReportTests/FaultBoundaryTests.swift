import JepsenHistory
import Testing

@testable import JepsenReport

/// Calls that are in flight when a fault starts or ends.
@Suite struct FaultBoundaryTests {
  /// Returns a comparison whose only call is a read at n3. Times are in milliseconds.
  private func record(
    from start: UInt64, to end: UInt64?, _ outcome: HistoryOperation.Outcome
  ) -> ComparisonRecord {
    var record = SampleComparison.make()
    record.run.faults.append(SampleComparison.fault(25, 27))
    record.run.history = [
      HistoryOperation(
        process: 2, kind: .read, key: "k", value: nil, startNanoseconds: start * 1_000_000,
        endNanoseconds: end.map { $0 * 1_000_000 }, outcome: outcome)
    ]
    record.keyspaces[0].history = record.run.history
    return record
  }

  /// The cells of n3 before, during and after the faults.
  private func cells(_ record: ComparisonRecord) -> [ComparisonAnalysis.Cell] {
    ComparisonAnalysis(record).cells[0].map { $0[1] }
  }

  @Test(arguments: [(9_990, 11_990), (9_990, nil), (24_990, 26_000)] as [(UInt64, UInt64?)])
  func aCallThatAFaultInterruptsBelongsToTheFault(start: UInt64, end: UInt64?) {
    let record = record(from: start, to: end, end == nil ? .unknown : .refused("no quorum"))
    #expect(cells(record).map(\.reads.tried) == [0, 1, 0])
    #expect(cells(record).map(\.calls.fraction) == [nil, 0, nil])
    let analysis = RunAnalysis(record.run)
    #expect(analysis.effects[start < 10_000 ? 0 : 1].availability == 0)
    let slot = analysis.slots.firstIndex { $0.refused + $0.unknown > 0 }
    #expect(slot.map { UInt64($0) * analysis.slotNanoseconds } == (start + 10) * 1_000_000)
  }

  @Test func aCallThatAFaultDelaysDoesNotRaiseTheLatencyBeforeIt() {
    let record = record(from: 9_990, to: 10_490, .ok)
    #expect(cells(record).map(\.p99) == [0, 500_000_000, 0])
    #expect(cells(record).map(\.calls.slow) == [0, 1, 0])
  }

  @Test(arguments: [(9_990, 20_100), (18_500, 20_100), (19_000, 25_500)] as [(UInt64, UInt64)])
  func aCallThatWaitsForTheEndOfAFaultIsNeitherFailedNorServed(start: UInt64, end: UInt64) {
    let record = record(from: start, to: end, .ok)
    #expect(cells(record).allSatisfy { $0.calls.fraction == nil && $0.calls.failed == 0 })
    #expect(RunAnalysis(record.run).effects[0].availability == 0)
    let overview = ComparisonOverview(record, ComparisonAnalysis(record))
    #expect(overview.availability[1].cells[0].text == "0.0 %")
    let chart = ComparisonCharts(record, ComparisonAnalysis(record)).availability(0, side: 1)
    #expect(chart.contains("bar slow") && !chart.contains("bar good") && !chart.contains("refused"))
  }

  @Test(
    arguments: [(10_010, "✗ < 0.1 %"), (19_000, "90.0 %"), (19_700, "100.0 %")]
      as [(UInt64, String)])
  func oneQuickCallDoesNotHideALongWait(start: UInt64, expected: String) {
    var waiting = record(from: start, to: 20_100, .ok)
    waiting.keyspaces[0].history.insert(record(from: 10_001, to: 10_003, .ok).run.history[0], at: 0)
    let overview = ComparisonOverview(waiting, ComparisonAnalysis(waiting))
    #expect(overview.availability[1].cells[0].markedText == expected)
  }

  @Test(arguments: [9_999, 19_999] as [UInt64])
  func aQuickCallAcrossABoundaryDoesNotAffectAvailability(start: UInt64) {
    let record = record(from: start, to: start + 2, .ok)
    #expect(cells(record).map(\.reads.answered) == [0, 1, 0])
    let words = ComparisonNarrative(record: record, analysis: ComparisonAnalysis(record))
    #expect(words.service(0)[1] == "Clients at n3 completed 1 of 1 call.")
    #expect(cells(record).allSatisfy { $0.calls.fraction == nil })
    #expect(RunAnalysis(record.run).effects[0].availability == nil)
  }

  @Test func callsNextToAFaultKeepTheirPhase() {
    #expect(cells(record(from: 9_000, to: 9_999, .ok)).map(\.calls.fraction) == [1, nil, nil])
    #expect(cells(record(from: 20_000, to: 21_000, .ok)).map(\.calls.fraction) == [nil, nil, 1])
  }
}
