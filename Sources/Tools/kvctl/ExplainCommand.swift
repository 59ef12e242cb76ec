internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl explain consistency` command.
enum ExplainCommand {
  static let explain = Kvctl.command(
    "explain consistency", "describe the guarantees and costs of a consistency level",
    examples: [
      ("kvctl explain consistency quorum", "describe quorum in cp and ap keyspaces")
    ],
    positionals: [
      Positional("LEVEL", "linearizable, quorum, session, stale, one or all")
        .offering(Levels.reads.map(\.name))
    ]
  ) { context in
    let typed = context.positional(0) ?? ""
    guard let level = Consistency(name: typed.lowercased()) else {
      let names = Consistency.allCases.map(\.name)
      throw UsageError(
        "unknown consistency level '\(typed)'; the levels are \(names.joined(separator: ", "))"
          + Suggestion.sentence(for: typed, among: names))
    }
    for mode in KeyspaceMode.allCases {
      let lines = Levels.explanation(level, mode)
      if context.form == .json {
        let json = JSON.object([
          "mode": .text(mode == .cp ? "cp" : "ap"),
          "text": .array(lines.dropFirst().map { .text($0) }),
        ])
        Console.out(json.line + "\n")
      } else {
        Console.out(lines.joined(separator: "\n") + "\n")
      }
    }
    return .ok
  }
}
