internal import JepsenHistory
package import JepsenSupport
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
    ],
    positionals: [Positional("NAME", optional: true, "one of the above, or all (the default)")],
    flags: [])

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let name = try spec.settings(arguments).positionals.first?.lowercased() ?? "all"
    let names = ["all", "hot", "repeated", "violated", "hard"]
    guard names.contains(name) else {
      throw UsageError(
        "unknown benchmark '\(name.escaped)': choose from \(names.joined(separator: ", "))")
    }
    for line in HistoryBench.run(name) { Terminal.show(line) }
    return .passed
  }
}
