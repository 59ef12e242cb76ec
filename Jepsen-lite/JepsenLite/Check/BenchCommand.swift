internal import JepsenHistory

/// `jepsen-lite bench`: times the checkers on histories generated from seeds.
package enum BenchCommand {
  private static let names = ["all", "hot", "repeated", "violated", "hard"]
  private static let usage = """
    usage: jepsen-lite bench [all|hot|repeated|violated|hard]
    Generates histories from seeds, checks them, and prints the time taken:
      hot        1,000,000 operations by 32 clients on one key, unique values
      repeated   100,000 operations by 32 clients on one key, 50 values
      violated   100,000 operations with one planted violation
      hard       1,000 histories of 100 operations, with few distinct values
                 and many unknown outcomes
    """

  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      SimulationCommand.show(usage)
      return .passed
    }
    guard arguments.count <= 1, names.contains(arguments.first ?? "all") else {
      SimulationCommand.printError(
        "unknown benchmark '\(arguments.joined(separator: " "))'\n" + usage)
      return .usage
    }
    for line in HistoryBench.run(arguments.first ?? "all") { SimulationCommand.show(line) }
    return .passed
  }
}
