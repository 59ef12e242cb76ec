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
      ("jepsen-lite bench transactions", "100,000 transactions of each model, in at most 10 s"),
      ("jepsen-lite bench agreement", "small histories of transactions against brute force"),
    ],
    positionals: [Positional("NAME", optional: true, "one of the above, or all (the default)")],
    flags: [Flag("histories", value: "N", "agreement only: histories per model (default: 100000)")])

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let settings = try spec.settings(arguments)
    let histories =
      settings.has("histories") ? try settings.number("histories", 1...100_000_000) : nil
    let name = settings.positionals.first?.lowercased() ?? "all"
    let names = ["all", "hot", "repeated", "violated", "hard", "transactions", "agreement"]
    guard names.contains(name) else {
      throw UsageError(
        "unknown benchmark '\(name.escaped)': choose from \(names.joined(separator: ", "))")
    }
    if histories != nil, name != "all", name != "agreement" {
      throw UsageError("--histories applies only to the benchmark agreement; omit it")
    }
    for line in HistoryBench.run(name) { Terminal.show(line) }
    var results: [TransactionBench.Result] = []
    for model in TransactionBench.Model.allCases {
      if name == "all" || name == "transactions" { results.append(TransactionBench.timing(model)) }
      if name == "all" || name == "agreement" {
        results.append(TransactionBench.agreement(model, histories: histories ?? 100_000))
      }
    }
    for line in results.flatMap(\.lines) { Terminal.show(line) }
    return results.allSatisfy(\.passed) ? .passed : .violated
  }
}
