internal import KVCommandLine

/// The `kvctl completion` command.
enum CompletionCommand {
  private static let shells = CompletionScript.Shell.allCases.map(\.rawValue)

  static let completion: Subcommand = Kvctl.command(
    "completion", "print a shell completion script",
    examples: [
      ("source <(kvctl completion bash)", "in ~/.bashrc"),
      ("source <(kvctl completion zsh)", "in ~/.zshrc, after compinit"),
      ("kvctl completion fish | source", "in ~/.config/fish/config.fish"),
    ],
    positionals: [Positional("SHELL", "bash, zsh or fish").offering(shells)],
    notes: [
      "The script completes commands, flags, their fixed choices and file names. Neither this"
        + " command nor the script contacts a cluster."
    ]
  ) { context in
    let typed = context.positional(0) ?? ""
    guard let shell = CompletionScript.Shell(rawValue: typed.lowercased()) else {
      throw UsageError("unknown shell '\(typed)'; the shells are \(shells.joined(separator: ", "))")
    }
    Console.out(script.text(for: shell))
    return .ok
  }

  private static var script: CompletionScript {
    let specs = Kvctl.commands.map(\.spec)
    let helpSpecs =
      [CommandSpec("kvctl help", "show the help of a command", examples: [], flags: [])]
      + Kvctl.commands.map {
        CommandSpec("kvctl help \($0.name)", $0.summary, examples: [], flags: [])
      }
    return CompletionScript(
      program: "kvctl", specs: specs + helpSpecs,
      leadingFlags: Kvctl.commonFlags + [Kvctl.keyspaceFlag])
  }
}
