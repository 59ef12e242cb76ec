import Foundation
import JepsenHistory
import Testing

@testable import JepsenReport

/// A synthetic comparison of 30 s, in which n3 is isolated from 10 s to 20 s.
@Suite struct ComparisonReportTests {
  private static let second: UInt64 = 1_000_000_000

  private static func keyspace(_ name: String, servesAlone: Bool, lost: Int) -> ComparedKeyspace {
    var history: [HistoryOperation] = []
    for number in 0..<3000 {
      let start = UInt64(number) * 10_000_000
      var operation = HistoryOperation(
        process: number % 6, kind: number % 2 == 0 ? .read : .add, key: "set-1",
        value: .text("\(number)"), startNanoseconds: start, endNanoseconds: start + 1_000_000,
        outcome: .ok)
      // Clients 2 and 5 are on n3's side of the partition.
      if number % 3 == 2, (10 * second..<20 * second).contains(start), !servesAlone {
        operation.outcome = .refused("no quorum")
      }
      history.append(operation)
    }
    var additions = Guarantees.AdditionCounts()
    additions.acknowledged = 1400
    additions.lost = (0..<lost).map {
      .init(write: history[2 * $0 + 1], survivor: history[2 * $0 + 3])
    }
    let staleness = Guarantees.Staleness(
      versions: [0, 0, 3], times: [0, 0, 5_000_000], unwritten: 0)
    let kept = Verdict("kept", .passed, method: "counting", text: "all is well")
    return ComparedKeyspace(
      name: name, about: "a keyspace <\(name)>", lastWriteWins: lost > 0, history: history,
      verdicts: [kept],
      additions: additions, staleness: staleness, probeRecords: 100,
      convergenceNanoseconds: 400_000_000)
  }

  private static var record: ComparisonRecord {
    var run = RunRecord(
      system: "kvnode 1.0", workload: "comparison", nemeses: ["schedule"], seed: 1, seconds: 30,
      rate: 100, clients: 6, nodes: 3, command: "jepsen-lite compare --partition n1,n2/n3",
      startedAt: "2026-01-31 12:00:00 UTC")
    run.loadEndNanoseconds = 30 * second
    run.faults = [
      FaultRecord(
        nemesis: "cut", summary: "n1, n2 cut off from n3", nodes: [3],
        startNanoseconds: 10 * second,
        endNanoseconds: 20 * second, proof: "bytes blocked", tookEffect: true)
    ]
    run.verdicts = [Verdict("heals", .passed, method: "asking", text: "it does")]
    return ComparisonRecord(
      run: run,
      keyspaces: [
        keyspace("cp", servesAlone: false, lost: 0), keyspace("one", servesAlone: true, lost: 7),
      ])
  }

  @Test func eachSideIsCountedSeparately() {
    let analysis = ComparisonAnalysis(Self.record)
    #expect(analysis.sides.map(\.nodes) == [[1, 2], [3]])
    #expect(analysis.phases.map(\.name) == ["before", "during", "after"])
    let during = analysis.cells.map { $0[1] }
    #expect(
      during[0].map(\.writes.fraction) == [1, 0] && during[0].map(\.reads.fraction) == [1, 0])
    #expect(during[1].map(\.writes.fraction) == [1, 1])
    #expect(during[0][0].writes.tried + during[0][1].writes.tried == 500)
    #expect(during[0][1].writes.answered == 0)
    #expect(
      analysis.cells[0][0][1].reads.fraction == 1 && analysis.cells[0][2][1].reads.fraction == 1)
  }

  /// A client that waits for timeouts makes few attempts, but is unavailable for just as long as a
  /// client that fails quickly.
  @Test func availabilityIsMeasuredInTimeAndNotInAttempts() throws {
    var record = Self.record
    record.run.faults[0].nodes = [1, 2, 3]
    // Two of six clients are cut off, and attempt one operation every five seconds.
    record.keyspaces[0].history.removeAll {
      $0.process % 3 == 2 && (10 * Self.second..<20 * Self.second).contains($0.startNanoseconds)
        && $0.startNanoseconds % (5 * Self.second) > Self.second / 10
    }
    for at in record.keyspaces[0].history.indices
    where record.keyspaces[0].history[at].outcome != .ok {
      record.keyspaces[0].history[at].endNanoseconds = nil
      record.keyspaces[0].history[at].outcome = .unknown
    }
    let analysis = ComparisonAnalysis(record)
    let part = try #require(analysis.cells[0][1][0].reads.fraction)
    #expect(analysis.sides.count == 1 && (0.6...0.72).contains(part), "\(part)")
  }

  /// An operation that is in flight when a failure starts or ends counts as served.
  @Test func operationsAtTheEdgesOfAFailureAreAnswered() {
    var record = Self.record
    for at in record.keyspaces[1].history.indices {
      record.keyspaces[1].history[at].endNanoseconds! += 30_000_000
    }
    for phase in ComparisonAnalysis(record).cells[1] {
      #expect(phase.allSatisfy { $0.reads.fraction == 1 && $0.writes.fraction == 1 })
    }
  }

  @Test func aCallThatCompletesAfterTheFaultIsSlowAndNotFailed() {
    var record = Self.record
    for at in record.keyspaces[1].history.indices {
      let start = record.keyspaces[1].history[at].startNanoseconds
      guard (19 * Self.second..<20 * Self.second).contains(start) else { continue }
      record.keyspaces[1].history[at].endNanoseconds = 21 * Self.second
    }
    let calls = ComparisonAnalysis(record).cells[1][1].map(\.calls)
    #expect(calls.map(\.fraction) == [1, 1] && calls.map(\.failed) == [0, 0])
    #expect(calls.map(\.slow) == [67, 33])
  }

  @Test func theNarrativeStatesEachModesTradeOff() {
    let record = Self.record
    let words = ComparisonNarrative(record: record, analysis: ComparisonAnalysis(record))
    let cp = words.sentences(0).joined(separator: " ")
    let one = words.sentences(1).joined(separator: " ")
    #expect(cp.contains("Clients at n3 were not served: 333 of 333 calls failed."))
    #expect(cp.contains("None of 1,400 acknowledged updates was lost"))
    #expect(one.contains("Clients at n3 completed 333 of 333 calls."))
    #expect(one.contains("acknowledged 1,400 updates. 7 were lost to the fault."))
    #expect(one.contains("400 ms after the last fault"))
  }

  @Test func textFitsTheScreenAndThePageIsWellFormed() throws {
    let text = Report.text(Self.record)
    for line in text.split(separator: "\n") { #expect(line.count <= 80, "\(line)") }
    #expect(text.contains("Guarantees: PASSED"))
    let page = Report.html(Self.record)
    #expect(page.contains("a keyspace &lt;cp&gt;") && !page.contains("<script"))
    let json = try JSONSerialization.jsonObject(with: Data(Report.summaryJSON(Self.record).utf8))
    let keyspaces = try #require((json as? [String: Any])?["keyspaces"] as? [[String: Any]])
    #expect((keyspaces[1]["lost_additions"] as? [Any])?.count == 7)
  }
}
