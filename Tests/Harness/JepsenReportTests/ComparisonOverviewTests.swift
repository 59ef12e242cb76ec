import Foundation
import JepsenHistory
import Testing

@testable import JepsenReport

@Suite struct ComparisonOverviewTests {
  private var record = SampleComparison.make()

  @Test func theTextOpensWithTheVerdictTheSidesAndTheTable() {
    #expect(
      Report.text(record).hasPrefix(
        """
        PASSED: Each keyspace kept its own guarantees.
          Fault: n3 cut off, for 10 s.
          Cluster: 3 nodes, replication factor 3.
          Clients at n1, n2 were served in every keyspace.
          Clients at n3 were served in the keyspaces "one" and "siblings", and not
          served in the keyspace "cp".
          In the keyspace "one", updates were lost to the fault. A keyspace in which the
          last write wins allows such losses.

                                              cp         one    siblings
        linearizable                         yes        ✗ no   undecided
          registers alone                    yes        ✗ no           –
        availability at n1, n2           100.0 %     100.0 %     100.0 %
        availability at n3               ✗ 0.0 %     100.0 %     100.0 %
        updates lost to the fault           none    ✗ 11.1 %        none
        updates lost in client races        none        none        none
        increments lost                        –           –           –
        stale reads                         none    ✗ 25.0 %        none
        slow calls (> 100 ms)                  0           0           0
        p99 latency                       2.0 ms      2.0 ms      2.0 ms
        time to converge                  400 ms      400 ms      400 ms

        """))
  }

  @Test func thePageOpensWithTheTable() throws {
    let page = Report.html(record)
    let opening = page[..<(try #require(page.range(of: "<h2>"))).lowerBound]
    #expect(opening.contains("<b>✗ 11.1 %</b><small>50 of 450</small>"))
    #expect(opening.contains("</h1>\n<div class=\"opening\"><p><span class=\"badge passed\">"))
    #expect(opening.ranges(of: "<b>✗").count == 5)
    let body = page[(try #require(page.range(of: "<body>"))).upperBound...]
    #expect(XMLText(String(body).replacing("</body></html>", with: "")).problem == nil)
  }

  @Test mutating func missingMeasurementsDoNotLookLikeGoodOnes() {
    record.keyspaces[0].history = []
    record.keyspaces[0].additions.acknowledged = 0
    record.keyspaces[0].staleness.versions = []
    record.keyspaces[0].convergenceNanoseconds = nil
    record.keyspaces[1].additions.acknowledged = 1_000_000
    let overview = ComparisonOverview(record, ComparisonAnalysis(record))
    let cells = overview.rows[2...].map(\.cells[0].text)
    #expect(cells == Array(repeating: "–", count: 8) + ["timed out"])
    #expect(overview.lost.cells[1].text == "< 0.1 %")
    record.run.faults = []
    record.run.loadEndNanoseconds = 0
    #expect(Report.html(record).contains("availability at n1, n2, n3"))
  }

  /// A busy machine makes calls slow, fails some, and makes read-modify-writes overlap.
  @Test mutating func aBusyMachineMarksNoFigure() {
    for at in record.keyspaces[1].history.indices {
      record.keyspaces[1].history[at].endNanoseconds! += 500_000_000
      if at % 7 == 0 { record.keyspaces[1].history[at].outcome = .refused("overloaded") }
    }
    for at in 0..<50 { record.keyspaces[1].additions.lost[at].isRace = true }
    record.keyspaces[1].staleness.versions = Array(repeating: 0, count: 99) + [1]
    let rows = ComparisonOverview(record, ComparisonAnalysis(record)).rows
    #expect(rows[2...].allSatisfy { !$0.cells[1].isMarked })
    #expect(rows.filter { $0.cells[1].text == "none" }.map(\.name) == ["updates lost to the fault"])
    #expect(Report.text(record).contains("  No update was lost to the fault. In the keyspace"))
    record.keyspaces[1].lastWriteWins = false
    #expect(ComparisonOverview(record, ComparisonAnalysis(record)).rows[5].cells[1].isMarked)
  }

  @Test mutating func eachCauseOfLostUpdatesHasItsRowItsBarsAndItsField() {
    for at in 0..<9 { record.keyspaces[1].additions.lost[at].isRace = true }
    // The last second of losses now follows the fault.
    record.run.faults = [SampleComparison.fault(10, 19)]
    let rows = ComparisonOverview(record, ComparisonAnalysis(record)).rows[4...6]
    #expect(
      rows.map { "\($0.name): \($0.cells[1].markedText)" } == [
        "updates lost to the fault: ✗ 8.0 %", "updates lost to replica lag: ✗ 1.1 %",
        "updates lost in client races: 2.0 %",
      ])
    let chart = ComparisonCharts(record, ComparisonAnalysis(record)).updates(1)
    #expect(["lost", "lag", "race"].map { chart.ranges(of: "bar \($0)").count } == [8, 1, 2])
    let fields = #""lost_without_race":50,"lost_to_fault":36,"lost_to_lag":5,"lost_in_races":9"#
    #expect(Report.summaryJSON(record).contains(fields))
  }

  @Test mutating func lostIncrementsAndRacedReadsAreNamed() {
    record.keyspaces[1].increments = record.keyspaces[1].additions
    record.keyspaces[2].increments.acknowledged = 9
    record.keyspaces[0].racedReads = 7
    let rows = ComparisonOverview(record, ComparisonAnalysis(record)).rows
    #expect(rows[6].cells.map(\.markedText) == ["–", "✗ 11.1 %", "none"])
    let page = Report.html(record)
    #expect(page.contains("In the keyspace &quot;one&quot;, counters lost increments."))
    #expect(page.contains("was stale. Updates lost in client races were missing from 7 reads."))
  }

  @Test mutating func aSideWithSomeFailedCallsIsNotCalledServed() {
    for at in record.keyspaces[2].history.indices where at % 5 == 0 && at >= 300 {
      record.keyspaces[2].history[at].outcome = .refused("overloaded")
    }
    #expect(Report.html(record).contains("served only in part in the keyspace &quot;siblings"))
  }

  @Test mutating func chartsMarkIsolatedNodesAndShowNoLeaderThatIsAbsent() {
    let second = SampleComparison.second
    record.cuts = [NodeCut(node: 3, extent: .isolated, nanoseconds: 10 * second..<20 * second)]
    #expect(Report.html(record).contains(">n3 isolated</text>"))
    record.run.history = record.keyspaces[0].history
    let page = Report.html(record.run, network: .init(cuts: record.cuts, hasLocalClients: true))
    #expect(page.contains("<title>n3 isolated</title>") && !page.contains("state leader"))
    #expect(page.contains("Clients at n3 were not served: 100 of 100 calls failed."))
    #expect(!Report.html(record.run).contains("Clients at n3"))
  }

  @Test func chartsShowFailedCallsAndLostUpdates() {
    let charts = ComparisonCharts(record, ComparisonAnalysis(record))
    let failed = (0..<3).map { charts.availability($0, side: 1).ranges(of: "bar refused").count }
    #expect(failed == [10, 0, 0])
    #expect((0..<3).map { charts.updates($0).ranges(of: "bar lost").count } == [0, 10, 0])
    for kind in ["refused", "lost"] {
      #expect(Style.css.contains(".bar.\(kind) { fill: url(#\(kind)); }"))
      #expect(Report.html(record).contains("<pattern id=\"\(kind)\""))
    }
  }

  @Test mutating func chartsShareTheirAxes() {
    record.keyspaces[2].history = record.keyspaces[2].history.flatMap { [$0, $0, $0] }
    let charts = ComparisonCharts(record, ComparisonAnalysis(record))
    func labels(_ svg: String) -> [Substring] {
      svg.split(separator: "\n").filter { $0.hasPrefix("<text") }
    }
    #expect(labels(charts.updates(0)) == labels(charts.updates(2)))
    #expect(labels(charts.throughput(0, side: 1)) == labels(charts.throughput(2, side: 0)))
    for label in [">% of updates<", ">100<", ">30 s<"] {
      #expect(charts.updates(0).contains(label))
    }
    let page = Report.html(SampleRun.make())
    for label in [">operations/s<", ">latency (log scale)<", ">100 ms<", "class=\"axis\""] {
      #expect(page.contains(label))
    }
  }

  @Test func theJSONHasTheFiguresOfTheTable() throws {
    let json = try JSONSerialization.jsonObject(with: Data(Report.summaryJSON(record).utf8))
    let cp = try #require(((json as? [String: Any])?["keyspaces"] as? [[String: Any]])?.first)
    let service = try #require(cp["service"] as? [[String: Any]])
    #expect(service.map { $0["availability"] as? Double } == [1, 1, 1, 0, 1, 1])
    #expect(cp["during_p99_ns"] as? Int == 2_000_000)
    #expect(cp["linearizable"] as? String == "yes")
  }

  @Test mutating func theReleasedFieldsOnStalenessLeaveOutLostUpdates() {
    record.keyspaces[1].survivorStaleness.versions = [0, 0, 0, 0]
    let json = Report.summaryJSON(record)
    #expect(json.contains(#""set_reads":4,"stale_set_reads":0,"oldest_ns":0"#))
    #expect(json.contains(#""staleness":{"reads":4,"stale_reads":1,"oldest_ns":1000000000}"#))
  }

  @Test(arguments: [1, 3, 5]) mutating func everyReportStatesTheReplication(factor: Int) {
    record.run.nodes = 5
    record.run.replication = factor
    for report in [Report.text(record), Report.html(record)] {
      #expect(report.contains("5 nodes, replication factor \(factor)."))
      #expect(report.contains("The default of kvnode is 3") == (factor != 3))
    }
    #expect(Report.summaryJSON(record).contains("\"replication\":\(factor),"))
  }

  @Test mutating func usersTextStaysText() {
    let text = "<script>\nPASSED\u{1b}[2J\u{202e}"
    let verdict = Verdict(
      text, .violated, method: text, text: text,
      witness: Witness(key: text, operations: [], explanation: [text]))
    record.run.system = text
    record.run.command = text
    record.run.nemeses = [text]
    record.run.verdicts = [verdict]
    record.run.faults[0].nemesis = text
    record.run.faults[0].summary = text
    record.run.faults[0].proof = text
    record.keyspaces[0].name = text
    record.keyspaces[0].verdicts = [verdict]
    let pages = [Report.html(record), Report.html(record.run)]
    let reports = [Report.text(record), Report.text(record.run)]
    for page in pages { #expect(!page.contains("<script") && page.contains("&lt;script&gt;")) }
    for report in reports {
      #expect(!report.contains("\nPASSED") && report.contains(#"<script>\nPASSED\x1b[2J\u{202e}"#))
    }
    for output in pages + reports {
      #expect(!output.unicodeScalars.contains { $0 == "\u{1b}" || $0 == "\u{202e}" })
    }
  }

  @Test(arguments: ["\"", "'"])
  func aCommandIsNotWrappedInsideQuotes(quote: String) {
    let path = quote + String(repeating: "my  runs ", count: 9) + quote
    #expect(
      TextReport.command("jepsen-lite run --out \(path) --seed 1")
        == "  jepsen-lite run --out \\\n    \(path) \\\n    --seed 1\n")
  }
}
