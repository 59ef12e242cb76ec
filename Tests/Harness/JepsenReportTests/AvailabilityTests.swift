import JepsenHistory
import Testing

@testable import JepsenReport

/// Availability during a fault of n3 that lasts from 10 s to 20 s. Times are in milliseconds.
@Suite struct AvailabilityTests {
  private var record = SampleComparison.make()

  /// Replaces the calls of n3's client, which reads the keys 0 to 3 in turn.
  private mutating func call(refusedAfter delay: UInt64, if fails: (UInt64, Int) -> Bool) {
    var history = record.keyspaces[0].history.filter { $0.process != 2 }
    var now: UInt64 = 0
    while now < 30_000 {
      let key = history.count % 4
      let isRefused = fails(now, key)
      let end = now + (isRefused ? delay : 50)
      history.append(
        HistoryOperation(
          process: 2, kind: .read, key: "\(key)", startNanoseconds: now * 1_000_000,
          endNanoseconds: end * 1_000_000 - 1, outcome: isRefused ? .refused("no quorum") : .ok))
      now = end
    }
    record.keyspaces[0].history = history
    record.run.history = history
  }

  private func cell(of keyspace: Int) -> String {
    ComparisonOverview(record, ComparisonAnalysis(record)).availability[1].cells[keyspace]
      .markedText
  }

  @Test(arguments: [5, 50, 1000] as [UInt64])
  mutating func equalOutagesLookEqual(delay: UInt64) {
    call(refusedAfter: delay) { time, _ in (12_500..<15_500).contains(time) }
    #expect(cell(of: 0) == "70.0 %")
    let chart = ComparisonCharts(record, ComparisonAnalysis(record)).availability(0, side: 1)
    #expect(chart.contains("12 s, % of time: 50.0 failed"))
    #expect(Report.text(record.run).contains("availability 90.0 %"))
  }

  @Test(arguments: [5, 50, 1000] as [UInt64])
  mutating func anOutageOfSomeKeysCountsWithTheirShare(delay: UInt64) throws {
    record.run.replicaSets = ["0": [1], "1": [3], "2": [3], "3": [3]]
    call(refusedAfter: delay) { time, key in key == 0 && (10_000..<20_000).contains(time) }
    let share = try #require(ComparisonAnalysis(record).availability[0][1].clients)
    #expect(abs(share - 0.75) < 0.005)
  }

  @Test mutating func waitingThroughAnOutageLooksLikeBeingRefused() {
    call(refusedAfter: 3000) { time, _ in time == 12_500 }
    for at in record.keyspaces[0].history.indices { record.keyspaces[0].history[at].outcome = .ok }
    #expect(cell(of: 0) == "70.0 %")
  }

  private var opening: String {
    Report.text(record).split(whereSeparator: \.isWhitespace).joined(separator: " ")
  }

  @Test mutating func aSideIsJudgedAgainstTheTimeBeforeTheFault() {
    call(refusedAfter: 50) { time, _ in time % 1000 >= 400 }
    #expect(cell(of: 0) == "40.0 %")
    #expect(opening.contains("Clients at n3 were served in every keyspace."))
    #expect(opening.contains("The machine was busy: 120 of 1,000 calls before the fault failed"))
  }

  @Test mutating func aFewBlockedCallsAreAnInterruption() {
    call(refusedAfter: 2000) { time, _ in time == 10_000 }
    #expect(opening.contains("served with interruptions in the keyspace \"cp\"."))
    #expect(
      opening.contains("at n3 had an availability of 80.0 %, with 1 failed and 0 slow calls."))
    #expect(!opening.contains("busy"))
    record.stalledNanoseconds = 2_500_000_000
    #expect(opening.contains("The machine was busy: it stalled the cluster for 2.5 s."))
  }

  @Test mutating func theReleasedFieldsStillCountCalls() {
    call(refusedAfter: 1000) { time, _ in (12_500..<15_500).contains(time) }
    #expect(Report.summaryJSON(record).contains(#""availability":0.7818}"#))
    #expect(Report.summaryJSON(record).contains(#""client_availability":[1.0000,0.7000]"#))
    #expect(
      Report.summaryJSON(record.run)
        .contains(#""availability":0.9913,"client_availability":0.9000"#))
  }

  @Test(
    arguments: [NodeState.Condition.down, .paused],
    [(19_960, "0.0000"), (14_000, "0.6000")] as [(UInt64, String)])
  mutating func onlyTheJSONHasTheAvailabilityOfADeadNode(
    condition: NodeState.Condition, outage: (end: UInt64, expected: String)
  ) {
    record.run.nodeStates = [
      NodeState(
        node: 3, condition: condition, startNanoseconds: 10_040_000_000,
        endNanoseconds: outage.end * 1_000_000)
    ]
    #expect(cell(of: 1) == "100.0 %")
    let field: String =
      "\"node_availability\":[1.0000,\(outage.expected)],\"client_availability\":[1.0000,1.0000]"
    #expect(Report.summaryJSON(record).contains(field))
    let run = Report.text(record.run, network: NetworkView(hasLocalClients: true))
    for report in [Report.text(record), Report.html(record), run] {
      #expect(report.contains("While n3 was down, it served nothing"))
    }
  }

  @Test mutating func overlappingFaultsCountOnceTowardTheRequiredRate() {
    record.run.faults.append(SampleComparison.fault(15, 25))
    #expect(record.run.faultFreeShare == 0.5)
  }
}
