internal import KVArchive
internal import KVCommandLine

/// Finds the flags and variables that a `kvctl` command does not use.
enum UnusedFlags {
  private static let withoutJSON = [
    "saga validate", "saga plan", "saga abort", "saga retry", "saga skip", "saga resolve", "import",
    "lock", "completion", "saga signal", "task renew", "task complete", "task fail", "task retry",
  ]
  /// A group's name stands for all its commands.
  private static let withTable = [
    "get", "scan", "siblings", "hints", "status", "ring", "plan", "verify", "upgrade", "whoami",
    "keyspace ls", "saga get", "saga history", "saga ls", "saga plan", "user list", "user show",
    "role list", "role show", "auth status", "auth enable", "certs list", "top", "task ls",
  ]

  /// Throws for the input that must not be ignored, and returns warnings about the rest.
  static func check(
    _ command: Subcommand, _ context: Context, environment: [String: String]
  ) throws(UsageError) -> [String] {
    let name = command.name
    let settings = context.settings
    var ignored = try IgnoredInput(
      settings, flags: command.spec.flags, otherFlags: Kvctl.commands.flatMap(\.spec.flags),
      environmentPrefix: Kvctl.environmentPrefix, environment: environment)
    let hasTable =
      withTable.contains { name == $0 || name.hasPrefix($0 + " ") }
      || ["members", "moves", "leader"].contains(name)
    if context.isRaw {
      ignored.add(flags: ["output"], "--raw prints only the value")
    } else if context.form != .json, name == "export" {
      ignored.add(flags: ["output"], "'kvctl export' always writes JSON Lines")
    } else if context.form == .json, withoutJSON.contains(name) {
      ignored.add(flags: ["output"], "'kvctl \(name)' has no JSON format")
    } else if context.form == .table, !hasTable {
      ignored.add(flags: ["output"], "'kvctl \(name)' has no table format")
    }
    let isRead: Bool = ["get", "scan", "export"].contains(name)
    if context.isOffline {
      let flags = Kvctl.commonFlags.map(\.name).filter { $0 != "output" && $0 != "config" }
      let subject: String = isRead ? "--from-backup" : "'kvctl \(name)'"
      ignored.add(flags: flags, "\(subject) contacts no node")
    }
    if isRead, name != "get", !settings.isOn("snapshot") {
      try ignored.refuse(flags: ["rate"], "it applies only to --snapshot")
    }
    if name == "export", !context.isOffline, settings.has("encryption-key-file") {
      throw UsageError(
        "\(settings.setting("encryption-key-file").source) is set, but an export is never"
          + " encrypted: remove the setting to write plaintext, or use 'kvctl backup create'")
    }
    if isRead, !context.isOffline {
      try ignored.refuse(
        flags: ["base", "encryption-key-file"], "it applies only to --from-backup")
    }
    if name == "scan", settings.isOn("atomic") {
      ignored.add(flags: ["page-size"], "--atomic reads a single page")
    }
    switch name {
    case "del" where settings.isOn("prefix"):
      ignored.add(flags: ["meta"], "--prefix prints only a count")
    case "scan" where settings.isOn("count"):
      let flags = ["keys-only"] + (settings.has("token") ? [] : ["desc"])
      ignored.add(flags: flags, "--count prints only a count")
    case "elect" where settings.isOn("observe"):
      ignored.add(flags: ["ttl", "wait"], "--observe does not campaign")
    case "grant" where !settings.has("prefix"), "revoke" where !settings.has("prefix"):
      try ignored.refuse(flags: ["hex"], "it applies only to --prefix")
    case "backup create" where context.positional(0)?.hasPrefix("s3://") != true:
      try ignored.refuse(flags: S3Storage.flags.map(\.name), "it applies only to an object store")
    default: break
    }
    return ignored.warnings
  }
}
