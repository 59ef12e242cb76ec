internal import JepsenHistory
package import JepsenSupport
internal import JepsenTransactions
package import KVCommandLine
internal import KVText

/// `jepsen-lite bench`: times the checkers on histories generated from seeds.
package enum BenchCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite bench", "generate histories from seeds, check them, and print the time taken",
    examples: [
      ("jepsen-lite bench hot", "1,000,000 operations by 32 clients on one key, unique values"),
      ("jepsen-lite bench repeated", "100,000 operations by 32 clients on one key, 50 values"),
      ("jepsen-lite bench violated", "100,000 operations with one planted violation"),
      (
        "jepsen-lite bench hard",
        "1,000 histories of 100 operations, with few distinct values and many unknown outcomes"
      ),
      ("jepsen-lite bench transactions", "100,000 list-append transactions, in at most 10 s"),
      ("jepsen-lite bench agreement", "100,000 small list-append histories against brute force"),
    ],
    positionals: [Positional("NAME", optional: true, "one of the above, or all (the default)")],
    flags: [])

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let name = try spec.settings(arguments).positionals.first?.lowercased() ?? "all"
    let names = ["all", "hot", "repeated", "violated", "hard", "transactions", "agreement"]
    guard names.contains(name) else {
      throw UsageError(
        "unknown benchmark '\(name.escaped)': choose from \(names.joined(separator: ", "))")
    }
    for line in HistoryBench.run(name) { Terminal.show(line) }
    var results: [ListAppendBench.Result] = []
    if name == "all" || name == "transactions" { results.append(ListAppendBench.timing()) }
    if name == "all" || name == "agreement" { results.append(ListAppendBench.agreement()) }
    for line in results.flatMap(\.lines) { Terminal.show(line) }
    return results.allSatisfy(\.passed) ? .passed : .violated
  }
}
