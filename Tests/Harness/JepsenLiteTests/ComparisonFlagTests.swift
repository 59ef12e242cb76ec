import JepsenCluster
import KVCommandLine
import Testing

@testable import JepsenRun

@Suite struct ComparisonFlagTests {
  private func parse(_ arguments: String...) throws(UsageError) -> ComparisonArguments {
    try ComparisonArguments(arguments, now: "now", readFile: { _ in "at 1 s: kill n1 for 1 s" })
  }

  @Test(arguments: [("90", "90", 110), ("2m", "120", 140), ("1500ms", "1.5", 21.5)])
  func secondsTakeUnits(text: String, printed: String, total: Double) throws {
    let parsed = try parse("--seconds", text)
    #expect(parsed.load.seconds == total && parsed.command.contains("--seconds \(printed) "))
  }

  @Test func theTimeoutTakesUnits() throws {
    #expect(try parse("--timeout", "500ms").load.timeoutMilliseconds == 500)
  }

  @Test func theCommandQuotesTheScheduleAndKeepsAFractionalLength() throws {
    let command = try parse("--schedule", "my faults", "--seconds", "30.5").command
    #expect(command.contains("--schedule \"my faults\" --seconds 30.5 "))
  }

  @Test func theCommandRepeatsTheReplicationFactor() throws {
    #expect(try parse("--nodes=5", "--replication=3").command.contains(" --replication 3 "))
    #expect(throws: UsageError.self) { try parse("--replication=5") }
  }

  @Test func levelsAreChoices() throws {
    #expect(try parse("--levels", "all, one").columns.map(\.name) == ["cp", "one", "all"])
    let problem = #expect(throws: UsageError.self) { try parse("--levels", "one,sibling") }
    #expect(problem?.description.contains("'sibling' for --levels") == true)
  }

  @Test(arguments: [
    ("seconds", "999ms"), ("seconds", "25h"), ("seconds", "-1"), ("seconds", "nan"),
    ("seconds", "99999999999999999999"), ("timeout", "49ms"), ("timeout", "61"), ("rate", "-1"),
    ("rate", "1000001"), ("clients", "257"), ("nodes", "0"), ("seed", "18446744073709551616"),
  ])
  func aValueOutOfRangeIsRefused(flag: String, value: String) {
    let problem = #expect(throws: UsageError.self) { try parse("--\(flag)=\(value)") }
    #expect(problem?.description.contains("'\(value)' for --\(flag)") == true)
  }
}
