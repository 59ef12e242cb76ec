internal import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// The `kvctl explain consistency` command.
enum ExplainCommand {
  static let explain = Kvctl.command(
    "explain consistency", "say what a level of consistency promises and costs",
    examples: [
      ("kvctl explain consistency quorum", "in cp and in ap keyspaces")
    ],
    positionals: [
      Positional("LEVEL", "linearizable, quorum, session, stale, one or all")
    ]
  ) { context in
    let typed = context.positional(0) ?? ""
    guard let level = Consistency(name: typed) else {
      let names = Consistency.allCases.map(\.name)
      throw UsageError(
        "there is no level '\(typed)': there are \(names.joined(separator: ", "))"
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
