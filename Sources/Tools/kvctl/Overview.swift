internal import KVBase
internal import KVCommandLine

/// The lists of commands that `kvctl` shows as help, and in reply to an unknown command.
enum Overview {
  static let exitCodes =
    "Exit codes: 0 success, 1 other error, 2 usage error, 3 not found, 4 precondition failed or"
    + " conflict, 5 unavailable (the failed request changed nothing), 6 timeout or outcome"
    + " unknown, 7 permission denied, 8 saga compensated, 9 saga needs an operator (stuck or"
    + " resolved)."

  static var text: String {
    var lines = [
      "kvctl: command-line client for a kvstore cluster", "",
      "  kvctl put greeting hello               set a key",
      "  kvctl get greeting                     read a key",
      "  kvctl status                           show the status of the nodes",
    ]
    for (title, commands) in Kvctl.topics {
      lines += ["", "\(title):"] + list(commands, alignedWith: Kvctl.commands)
    }
    lines += ["", "Run 'kvctl COMMAND --help' for a command's arguments and examples."]
    lines += ["kvctl connects to 127.0.0.1:7401, 7402 and 7403 unless --endpoints or"]
    lines += ["KVCTL_ENDPOINTS is set.", ""]
    lines += TextLayout.wrapped(exitCodes, width: 80)
    return lines.joined(separator: "\n") + "\n"
  }

  /// Returns the list of subcommands of a group such as `kvctl saga`. Returns `nil` unless `words`
  /// is a single word that names such a group.
  static func text(ofGroup words: [String]) -> String? {
    let parts = Kvctl.commands.filter { $0.name.hasPrefix(words[0] + " ") }
    guard words.count == 1, !parts.isEmpty else { return nil }
    return list(parts, alignedWith: parts).joined(separator: "\n") + "\n"
  }

  private static func list(_ commands: [Subcommand], alignedWith all: [Subcommand]) -> [String] {
    let column = (all.map(\.name.count).max() ?? 0) + 4
    return commands.flatMap { TextLayout.item("  \($0.name)", $0.summary, column: column) }
  }

  /// The verbs of other tools, together with those of `kvctl` that have the same meaning.
  private static let synonyms: [[String]] = [
    ["drop", "remove", "delete", "rm", "del"], ["add", "create"],
    ["status", "get", "show", "info", "describe", "inspect"], ["abort", "cancel", "stop"],
  ]
  /// The commands of other tools, and their equivalents.
  private static let aliases: [String: String] = [
    "set": "put", "delete": "del", "rm": "del", "ls": "keyspace ls", "list": "keyspace ls",
    "keys": "scan --keys-only", "range": "scan", "count": "scan --count", "dump": "export",
    "load": "import", "restore": "backup restore", "snapshot": "backup create",
  ]

  /// Returns the error for an unknown command, with a suggestion if possible. `words` must not be
  /// empty.
  static func unknown(_ words: [String]) -> UsageError {
    let first = words[0]
    let parts = Kvctl.commands.map(\.name).filter { $0.hasPrefix(first + " ") }
    if !parts.isEmpty, let second = words.dropFirst().first {
      let list = parts.map { "'kvctl \($0)'" }.joined(separator: ", ")
      // Only the verbs are compared, because the common first word would hide their difference.
      let verbs: [String] = parts.map { String($0.dropFirst(first.count + 1)) }
      let verb: String? =
        synonyms.first { $0.contains(second) }?.first(where: verbs.contains)
        ?? Suggestion.nearest(to: second, among: verbs)
      let nearest: String? = verb.map { "\(first) \($0)" } ?? aliases[first]
      let problem = "unknown command '\(first) \(second)'"
      guard let nearest else { return UsageError("\(problem); the subcommands are \(list)") }
      return UsageError("\(problem): did you mean 'kvctl \(nearest)'? The subcommands are \(list)")
    }
    let known: [String] = Kvctl.commands.map(\.name) + ["help"]
    // A word that resembles a group leads to the group's list, and not to one of its commands.
    let group: String? = Suggestion.nearest(
      to: first, among: known.map { String($0.prefix { $0 != " " }) })
    let both: String? = group.flatMap { group in words.dropFirst().first.map { "\(group) \($0)" } }
    let nearest: String? = aliases[first] ?? known.first { $0 == both } ?? group
    let problem = "unknown command '\(first)'"
    guard let nearest else { return UsageError("\(problem); 'kvctl help' lists the commands") }
    return UsageError("\(problem): did you mean '\(nearest)'? 'kvctl help' lists the commands")
  }
}
