internal import KVBase
internal import KVCommandLine
internal import KVRestore

/// The `kvctl backup restore` command.
enum RestoreCommand {
  static let restore = Kvctl.command(
    "backup restore", "restore a backup into a new, empty cluster",
    examples: [
      ("kvctl backup restore /backups/monday", "restore all keyspaces, sagas and users"),
      ("kvctl backup restore nightly --keep-tokens", "let clients keep their tokens"),
    ],
    positionals: [BackupLocation.source],
    flags: [Restorer.keepTokensFlag, BackupLocation.keyFlag],
    notes: [
      "The cluster must have as many partitions as the backup, and can have any number of nodes."
        + " All nodes must be running. It must have no records, no sagas and only the cp keyspace"
        + " 'default', which the backup's keyspaces replace.",
      "The whole backup is verified before anything is written. The cluster serves no data until"
        + " the restore is complete. If the command is interrupted, run it again.",
      "The cluster keeps its own users and roles, and whether it requires authentication. It gains"
        + " the backup's users and roles that have other names.",
      "Exits with 1 if the backup is incomplete or damaged, and with 4 if the cluster is not empty,"
        + " has another number of partitions or is below cluster version 2. Exits with 5 if a node"
        + " stays unavailable or its disk stays full for 30s, or for --timeout if that is longer.",
    ]
  ) { context in
    let source = try await BackupLocation(context).open()
    let restored = try await Restorer(
      client: context.client, source: source, timeout: context.timeout,
      keepsTokens: context.settings.isOn("keep-tokens")
    ).run()
    func names(_ names: [String]) -> JSON { .array(names.map { .text($0) }) }
    let json = JSON.object([
      "done": .bool(true), "users": names(restored.users), "roles": names(restored.roles),
      "kept": names(restored.kept), "disabled_tokens": .integer(Int64(restored.disabledTokens)),
    ])
    let text = TextLayout.sentences(["The backup was restored."] + restored.sentences, width: 80)
    Console.out(context.form == .json ? json.line + "\n" : text)
    return .ok
  }
}
