import JepsenHistory
import Testing

@testable import JepsenReport

/// The part of a run's report that precedes the details.
@Suite struct RunOpeningTests {
  private let comparison = SampleComparison.make()
  private let local = NetworkView(hasLocalClients: true)
  private var run: RunRecord

  init() {
    run = comparison.run
    run.history = comparison.keyspaces[0].history
  }

  private var opening: String {
    Report.opening(run, network: local).split(whereSeparator: \.isWhitespace).joined(separator: " ")
  }

  @Test func theVerdictAndBothSidesComeFirst() throws {
    let expected = """
      PASSED: The store kept every guarantee that was checked.
        Fault: n3 cut off, for 10 s.
        During the fault, clients at n1, n2 completed 200 of 200 calls.
        Clients at n3 were not served: 100 of 100 calls failed.
        A failed call got an error or no reply, which breaks no guarantee.

      """
    #expect(Report.opening(run, network: local) == expected)
    #expect(Report.text(run, network: local).hasPrefix(expected))
    let page = Report.html(run, network: local)
    let start = page[..<(try #require(page.firstRange(of: "<h2>"))).lowerBound]
    #expect(start.contains("The store kept ") && start.contains("Clients at n3 were not served"))
  }

  @Test mutating func clientsThatReachEveryNodeFormOneSide() {
    #expect(
      Report.text(run).contains(
        "  During the fault, clients had an availability of 66.7 %, with 100 failed"))
    run.faults = []
    #expect(Report.text(run).contains("no fault.\n  Clients had an availability of 88.9 %"))
  }

  @Test(arguments: [Verdict.Status.violated, .unknown, .invalid])
  mutating func anyOtherVerdictNamesItsCheck(status: Verdict.Status) {
    var allowed = Verdict("optional", status, method: "", text: "")
    allowed.isGuaranteed = false
    run.verdicts += [allowed, Verdict("sums", status, method: "", text: "")]
    #expect(opening.hasPrefix(status.rawValue.uppercased() + ": "))
    #expect(opening.contains("See the check \"sums\" below.") && !opening.contains("breaks no"))
  }

  @Test mutating func aRunThatPassesStatesItsLostUpdates() {
    run.lastWriteWinsAdditions = comparison.keyspaces[1].additions
    run.lastWriteWinsAdditions.lost[0].isRace = true
    #expect(opening.contains("450 updates. 49 were lost to the fault. 1 was lost because two"))
  }

  @Test mutating func hintsAreStatedAndPlotted() throws {
    #expect(Report.summaryJSON(run).contains("\"hints_stored\":null"))
    run.hints = [HintTotals(nanoseconds: 0, stored: 0, delivered: 0)]
    #expect(!Report.html(run).contains("Hints") && !opening.contains("hint"))
    run.hints.append(HintTotals(nanoseconds: 15 * SampleRun.second, stored: 40, delivered: 0))
    #expect(opening.hasSuffix("stored 40 hints and delivered 0, which left 40 pending."))
    run.hints.append(HintTotals(nanoseconds: 22_500_000_000, stored: 40, delivered: 40))
    #expect(opening.hasSuffix("stored 40 hints and delivered 40, the last at 22.5 s."))
    #expect(Report.summaryJSON(run).contains("\"hints_stored\":40,\n\"hints_delivered\":40,"))
    // The axes run from 72 to 1048 for 30 s, and from 158 to 20 for 40 hints.
    let page = Report.html(run)
    #expect(page.contains("\"M72 158L560 158L560 20L1048 20\" class=\"line stored\""))
    #expect(page.contains("\"M72 158L804 158L804 20L1048 20\" class=\"line delivered\""))
    run.faults[0].changesMembers = true
    #expect(opening.contains("delivered or discarded 40"))
  }
}
