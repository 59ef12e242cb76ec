internal import Glibc
internal import KVBackup
internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVFiles
internal import KVLoop
internal import KVWire

/// The `kvctl backup` commands that create and check a backup.
enum BackupCommands {
  static let all: [Subcommand] = [create, verify]

  /// The number of cuts that `create` tries before it fails.
  private static let attempts = 8

  static let create = Kvctl.command(
    "backup create", "back up all keyspaces, sagas and users while the cluster runs",
    examples: [
      ("kvctl backup create /backups/monday", "write a backup into a new directory"),
      ("kvctl backup create nightly --rate 10MiB", "reduce the impact on clients"),
    ],
    positionals: [Positional("DIR", "a new or empty directory")],
    flags: [
      Flag(
        "rate", value: "BYTES", default: "64MiB", isSetting: false,
        "maximum bytes per second to read from the nodes, or 0 for no limit"),
      Flag(
        "allow-missing-replicas", isSetting: false,
        "continue if a replica of an ap keyspace with the default level 'one' is unavailable. The"
          + " backup may then lack acknowledged writes and saga steps in that keyspace"),
    ],
    notes: [
      "The backup holds the cp keyspaces and sagas at one point in time, and every ap write that"
        + " was acknowledged at quorum before that point. Writes to cp keyspaces pause briefly at"
        + " the start. --timeout applies to each request.",
      "Exits with 4 if DIR is not empty or the cluster version has not been raised yet. Exits with"
        + " 5 if too few nodes are available.",
    ]
  ) { context in
    let rate = try context.settings.bytes("rate") ?? 0
    let path = try Self.path(context)
    guard try await context.client.map(try context.options()).map.version >= .second else {
      throw KVError(.rejected, .conditionFailed, BackupRequest.versionMessage)
    }
    try Files.makeDirectory(path)
    let directory = try PosixDirectory(path, createsPrivateFiles: true)
    guard try directory.list().isEmpty else {
      throw KVError(
        .rejected, .alreadyExists, "directory is not empty: \(path); use a new one for each backup")
    }
    directory.makePrivate()
    do {
      let manifest = try await copy(into: directory, rate: rate, context)
      try manifest.write(in: directory)
      return show(manifest, "created", in: path, context)
    } catch {
      // Leave the directory empty, so that the command can be repeated.
      try? BackupManifest.discard(in: directory)
      throw error
    }
  }

  static let verify = Kvctl.command(
    "backup verify", "check that a backup is complete and undamaged",
    examples: [("kvctl backup verify /backups/monday", "read every file and check its checksums")],
    positionals: [Positional("DIR", "the backup's directory")],
    notes: ["The command needs no cluster. Exits with 1 if the backup is incomplete or damaged."]
  ) { context in
    let path = try Self.path(context)
    let directory = try PosixDirectory(path, isReadOnly: true)
    let manifest = try BackupManifest(in: directory)
    var progress = Progress("verify")
    defer { progress.clear() }
    let (rows, bytes) = totals(of: manifest)
    var read = 0
    try manifest.verify(in: directory) {
      read += $0
      let share = min(1, Double(read) / Double(bytes))
      // The manifest's counts are not verified yet. A row takes at least one byte.
      progress.update(count: Int(min(share * Double(rows), Double(read))), share: share)
    }
    progress.clear()
    return show(manifest, "verified", in: path, context)
  }

  private static func path(_ context: Context) throws(UsageError) -> String {
    guard let path = context.positional(0), !path.isEmpty else {
      throw UsageError("the directory name is empty")
    }
    return path
  }

  private static func copy(into directory: PosixDirectory, rate: Int, _ context: Context)
    async throws -> BackupManifest
  {
    let allowsGap = context.settings.isOn("allow-missing-replicas")
    var failures = 0
    while true {
      let map = try await context.client.map(try context.options()).map
      let taker = CutTaker(context: context, map: map)
      do {
        return try await taker.keepingViews {
          let (cut, leaders) = try await taker.take(allowsGap: allowsGap)
          var copier = BackupCopier(
            cut, leaders: leaders, map: map,
            reader: ViewReader(context, attempt: taker.attempt, rate: rate), directory: directory)
          return try await copier.copy(
            createdMilliseconds: SystemClock.now().wallMilliseconds, allowsGap: allowsGap)
        }
      } catch let problem as BackupCut.Problem {
        failures += 1
        guard failures < attempts else {
          throw KVError(
            .rejected, .unavailable, "backup failed after \(attempts) attempts: \(problem)")
        }
        // Let the writes that waited complete. The jitter separates concurrent backups.
        try await Task.sleep(for: .milliseconds(failures * Int.random(in: 50...150)))
      }
    }
  }

  private static func totals(of manifest: BackupManifest) -> (rows: UInt64, bytes: UInt64) {
    manifest.partitions.flatMap { [$0.cpFile, $0.apFile] }.reduce((0, 0)) {
      ($0.0 &+ $1.rows, $0.1 &+ $1.bytes)
    }
  }

  private static func show(
    _ manifest: BackupManifest, _ verb: String, in path: String, _ context: Context
  ) -> ExitCode {
    let (rows, bytes) = totals(of: manifest)
    let map = manifest.map
    guard context.form == .json else {
      let parts = [
        Measure.counted(map.keyspaces.count, "keyspace"),
        Measure.counted(map.partitions, "partition"), Measure.records(Int(clamping: rows)),
        Measure.show(bytes: bytes), "taken at \(utc(manifest.createdMilliseconds))",
      ]
      Console.out("\(verb) the backup in \(path): \(parts.joined(separator: ", "))\n")
      return .ok
    }
    let members: [JSON.Member] = [
      .init("directory", .text(path)),
      .init("created_at_ms", .unsigned(manifest.createdMilliseconds)),
      .init("partitions", .unsigned(UInt64(map.partitions))),
      .init("keyspaces", .array(map.keyspaces.map { .text($0.name) })),
      .init("records", .unsigned(rows)), .init("bytes", .unsigned(bytes)),
    ]
    Console.out(JSON.object(members).line + "\n")
    return .ok
  }

  private static func utc(_ milliseconds: UInt64) -> String {
    var seconds = time_t(milliseconds / 1000)
    var parts = unsafe tm()
    unsafe gmtime_r(&seconds, &parts)
    var text = [CChar](repeating: 0, count: 32)
    let count = unsafe strftime(&text, text.count, "%Y-%m-%dT%H:%M:%SZ", &parts)
    return String(decoding: text.prefix(count).map { UInt8($0) }, as: UTF8.self)
  }
}
