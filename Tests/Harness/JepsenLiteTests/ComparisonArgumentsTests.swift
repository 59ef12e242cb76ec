import JepsenCluster
import JepsenSupport
import KVCommandLine
import Testing

@testable import JepsenRun

@Suite struct ComparisonArgumentsTests {
  private func parse(
    _ text: String, file: String? = nil
  ) throws(UsageError) -> ComparisonArguments {
    try ComparisonArguments(
      text.split(separator: " ").map(String.init), now: "now", readFile: { _ in file })
  }

  @Test func aPartitionIsTheOnlyArgumentNeeded() throws {
    let parsed = try parse("--partition n3 --seconds 60")
    #expect(parsed.columns.map(\.name) == ["cp", "quorum", "one", "siblings", "mergeable"])
    #expect(parsed.load.faults.map(\.description) == ["at 10 s: cut n1,n2/n3 for 60 s"])
    #expect(parsed.load.seconds == 80 && parsed.load.out == "comparison-now")
    #expect(try parse("").load.faults == parsed.load.faults)
    #expect(
      try parse("--partition n1/n2 --nodes 5").load.faults[0].action.scheduleText == "cut n1/n2")
  }

  @Test func furtherFlagsOverrideTheDefaults() throws {
    let parsed = try parse(
      "--schedule f --levels all --rate 9", file: "at 5 s: kill n1 for 5 s")
    #expect(parsed.columns.map(\.name) == ["cp", "all"] && parsed.load.seconds == 20)
    #expect(parsed.load.rate == 9 && parsed.load.clients == 6)
    let mixed = try parse("--nemesis mix --seconds 90")
    #expect(mixed.load.seconds == 90 && mixed.load.faults.count > 2)
    #expect(mixed.load.faults == (try parse("--nemesis mix --seconds 90").load.faults))
    #expect(try parse("--nodes 5").load.clients == 10)
  }

  @Test(arguments: [
    "--partition 3", "--partition n4", "--partition n1,n2,n3", "--levels two", "--seconds 0",
    "--partition n1 --nemesis mix", "--schedule none", "--workload set", "--seconds",
    "--first-port 80", "--first-port 65535", "--nodes 1", "--nodes 9", "--clients 2",
    "--nemesis halves,what",
  ])
  func invalidArgumentsAreRefused(_ text: String) {
    let problem = #expect(throws: UsageError.self) { try parse(text) }
    #expect(problem?.description.isEmpty == false)
  }

  /// The printed replay command reproduces the same comparison.
  @Test(arguments: ["", "--levels cp", "--nemesis mix --seconds 90 --levels all"])
  func theReplayCommandHasTheSameArguments(_ text: String) throws {
    let parsed = try parse(text)
    let again = try parse(
      parsed.command.split(separator: " ").dropFirst(2).joined(separator: " "))
    #expect(again.columns.map(\.name) == parsed.columns.map(\.name))
    #expect(again.load.faults == parsed.load.faults && again.load.rate == parsed.load.rate)
  }

  @Test func secondsExtendARunWithASchedule() throws {
    let schedule = "at 5 s: kill n1 for 5 s"
    let parsed = try parse("--schedule f --seconds 45", file: schedule)
    #expect(parsed.load.seconds == 45 && parsed.command.contains("--schedule f --seconds 45"))
    #expect(try parse("--schedule f --seconds 7", file: schedule).load.seconds == 20)
  }

  @Test func theCommandRepeatsTheTimeoutAndThePrograms() throws {
    #expect(try parse("--timeout 0.5 --bin there").command.hasSuffix(" --timeout 0.5 --bin there"))
  }

  @Test func theFirstPortIsNotPartOfTheCommand() throws {
    let parsed = try parse("--first-port 7400")
    #expect(parsed.load.firstPort == 7400 && !parsed.command.contains("7400"))
  }

  @Test func helpFitsTheScreen() {
    for line in ComparisonCommand.help.split(separator: "\n") {
      #expect(line.count <= 80, "\(line)")
    }
  }

  /// Each part of a comparison can be checked as a run.
  @Test func eachPartIsAValidRun() throws {
    let parsed = try parse("")
    for column in parsed.columns {
      let command = parsed.asRun(column.keyspace).command
      #expect(command.contains("--workload shop"))
      let words = command.split(separator: " ").dropFirst(2).map(String.init)
      let run = try RunArguments(words) { _ in "at 5 s: kill n1 for 5 s" }
      #expect(run.keyspace.level == column.keyspace.level)
      #expect(run.keyspace.conflict == column.keyspace.conflict)
    }
  }
}
