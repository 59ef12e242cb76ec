import Glibc
import KVBackupClient
import KVBase
import KVCommand
import KVCommandLine
import KVFiles
import KVRecovery
import KVRestore
internal import KVText

/// `kvnode recover`: builds a new cluster from the survivors of one that has lost its majority.
struct RecoverCommand {
  static let spec = CommandSpec(
    "kvnode recover", "build a new cluster from the survivors of a lost majority",
    examples: [
      (
        "kvnode recover --from kvnode-1 --backup saved --dry-run",
        "show the data that stopped node 1 can provide"
      ),
      (
        "kvnode recover --from kvnode-1 --backup saved --id 1 --data-dir new-1",
        "recover that data into a new single-node cluster"
      ),
    ],
    flags: [
      Flag(
        "from", value: "DIR", repeats: true, isSetting: false,
        "the data directory of a stopped survivor; repeat it for each survivor"),
      Flag(
        "backup", value: "DIR", isSetting: false,
        "a new or empty directory for the recovered data, which is written as an ordinary backup"),
      Flag("id", value: "N", default: "1", "the id of the new cluster's first node"),
      Flag("data-dir", value: "DIR", isSetting: false, "a new or empty directory for that node"),
      Flag(
        "listen", value: "HOST:PORT",
        "the address at which other nodes will reach that node; it need not resolve yet (default:"
          + " 127.0.0.1:7400+ID)"),
      Flag("dry-run", isSetting: false, "print the report and stop"),
      Flag("backup-only", isSetting: false, "write the backup, but create no cluster"),
      Flag("yes", isSetting: false, "skip the confirmation; required without a terminal"),
      Restorer.keepTokensFlag,
    ] + SecurityFlags.node + [NodeSecurityFlags.insecure],
    notes: [
      "Use this command only if a majority of some group's disks is permanently lost. Acknowledged"
        + " writes that reached no survivor are lost.",
      "The survivors' directories are not changed. Scratch copies are kept in the backup directory"
        + " while the command runs. They need the size of the logs, plus the size of the state if"
        + " that directory is on another file system.",
      "With certificates, the new cluster requires TLS and authentication. They are mandatory if"
        + " the old cluster required authentication.",
      "The new cluster has its own cluster id, and refuses the old data directories.",
    ])

  private static let scratchName = "recovery-scratch"

  private let settings: Settings
  private let sources: [String]
  private let backup: String
  private let isDryRun: Bool
  /// `nil` if no cluster is to be created.
  private let node: RecoveredNode?

  init(_ settings: Settings) throws(UsageError) {
    self.settings = settings
    sources = settings.setting("from").values
    guard !sources.isEmpty else {
      throw UsageError("--from is missing: specify the data directory of each stopped survivor")
    }
    guard let backup = settings.text("backup") else {
      throw UsageError("--backup is missing: specify a new directory for the recovered data")
    }
    try PathSetting.requireDirectory(backup, for: "--backup")
    self.backup = backup
    isDryRun = settings.isOn("dry-run")
    node = isDryRun || settings.isOn("backup-only") ? nil : try RecoveredNode(settings)
    try checkPaths()
    guard isDryRun || settings.isOn("yes") || Console.isInputTerminal else {
      throw UsageError(
        "standard input is not a terminal: review the report with --dry-run, then add --yes")
    }
  }

  private func checkPaths() throws(UsageError) {
    var seen: Set<[Substring]> = []
    for source in sources where !seen.insert(Self.resolved(source)).inserted {
      throw UsageError("--from \(source) repeats a directory: specify each survivor once")
    }
    typealias Path = (name: String, parts: [Substring])
    func path(_ flag: String, _ value: String, _ suffix: String = "") -> Path {
      ("\(flag) \(value)", Self.resolved(value + suffix))
    }
    let outputs =
      [path("--backup", backup)] + (node.map { [path("--data-dir", $0.directory)] } ?? [])
    // A survivor's log and state may be links to other disks.
    let inputs = sources.flatMap { source in
      [path("--from", source)]
        + ["log", "state"].map { path("the \($0) directory of --from", source, "/" + $0) }
    }
    let scratch = path("the scratch directory of --backup", backup, "/" + Self.scratchName)
    if let input = inputs.first(where: { $0.parts.starts(with: scratch.parts) }) {
      throw UsageError("\(input.name) must be outside \(scratch.name), which this command deletes")
    }
    for (at, output) in outputs.enumerated() {
      let others = inputs + outputs.indices.filter { $0 != at }.map { outputs[$0] }
      if let other = others.first(where: { output.parts.starts(with: $0.parts) }) {
        throw UsageError(
          "\(output.name) must be outside \(other.name): choose a separate directory")
      }
    }
  }

  /// Returns the components of an absolute path without symbolic links. The path need not exist.
  private static func resolved(_ path: String) -> [Substring] {
    if let real = unsafe realpath(path, nil) {
      defer { unsafe free(real) }
      return unsafe String(cString: real).split(separator: "/")
    }
    var parts = path.split(separator: "/")
    guard let name = parts.popLast(), path != "." else { return [] }
    let parent = resolved((path.hasPrefix("/") ? "/" : "./") + parts.joined(separator: "/"))
    return name == ".." ? parent.dropLast() : name == "." ? parent : parent + [name]
  }

  func run() -> Never {
    do {
      let survivors = try sources.map(SourceDirectory.init)
      try node?.check()
      guard let map = try writeBackup(survivors) else {
        (isDryRun ? ExitCode.ok : .other).exitImmediately()
      }
      try node?.restore(backup, map)
      ExitCode.ok.exitImmediately()
    } catch {
      Console.reportError("kvnode", "\(error)".escaped)
      (error is UsageError ? ExitCode.usage : .other).exitImmediately()
    }
  }

  /// Returns the recovered cluster map, or `nil` if no backup was written.
  private func writeBackup(_ survivors: [SourceDirectory]) throws -> ClusterMap? {
    // A dry run removes the directories that it creates, innermost first.
    let parts = Self.resolved(backup)
    let created = parts.indices.reversed().map { "/" + parts[...$0].joined(separator: "/") }
      .filter { !Files.exists($0) }
    defer { for path in created where isDryRun { unsafe rmdir(path) } }
    try Files.makeDirectory(backup)
    let directory = try PosixDirectory(backup)
    let scratch = "\(backup)/\(Self.scratchName)"
    guard try directory.list().allSatisfy([Self.scratchName, "lost+found"].contains) else {
      throw StorageError.foreign("\(backup) is not empty: choose a new directory with --backup")
    }
    // An interrupted run leaves its copies behind.
    try SourceDirectory.removeCopies(at: scratch)
    try checkSpace(for: survivors)
    let outcome = Result { try recover(survivors, scratch: scratch, into: directory) }
    try SourceDirectory.removeCopies(at: scratch)
    return try outcome.get()
  }

  private func checkSpace(for survivors: [SourceDirectory]) throws {
    guard let space = FileSystemSpace(at: backup) else { return }
    let needed = try survivors.reduce(0) { try $0 + $1.copiedBytes(onDevice: space.device) }
    let sizes =
      "the scratch copies need \(Measure.show(bytes: needed)) in \(backup), which has"
      + " \(Measure.show(bytes: space.freeBytes)) free"
    guard needed < space.freeBytes else {
      throw StorageError.io("not enough disk space: \(sizes); choose another --backup")
    }
    Console.err("reading \(Measure.counted(survivors.count, "survivor")): \(sizes)")
  }

  private func recover(
    _ survivors: [SourceDirectory], scratch: String, into directory: PosixDirectory
  ) throws -> ClusterMap? {
    let recovery = try Recovery(SourceDirectory.openCopies(of: survivors, in: scratch))
    Console.out(RecoveryListing(report: recovery.report).text)
    try node?.check(protects: recovery.report.keyspaces.map.access)
    guard !isDryRun, try isConfirmed() else { return nil }
    directory.makePrivate()
    var progress = Progress("recover")
    var done = 0.0
    var total = 0
    try recovery.writeBackup(in: directory, nowMilliseconds: UInt64(time(nil)) * 1000) { rows in
      done += 1
      total = Int(rows)
      progress.update(count: total, share: done / Double(recovery.report.partitions.count))
    }
    progress.clear()
    Console.err("wrote \(Measure.records(total)) to the backup \(backup.escaped)")
    return recovery.report.keyspaces.map
  }

  private func isConfirmed() throws -> Bool {
    guard !settings.isOn("yes") else { return true }
    Console.err("type 'recover' to continue with this data:")
    var input = try LineReader(path: "-")
    if try input.next(limit: Limits.commandBytes) == Array("recover".utf8) { return true }
    Console.err("kvnode: the input is not 'recover'; nothing was written")
    return false
  }
}
