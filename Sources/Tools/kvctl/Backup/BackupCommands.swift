internal import KVArchive
internal import KVBackup
internal import KVBackupClient
internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCommandLine
internal import KVLoop
internal import KVRestore
internal import KVText
internal import KVWire

/// The `kvctl backup` commands that create and check a backup.
enum BackupCommands {
  static let all: [Subcommand] = [create, verify]

  static let create = Kvctl.command(
    "backup create", "back up all keyspaces, sagas and users while the cluster runs",
    examples: [
      ("kvctl backup create /backups/monday", "write a backup into a new directory"),
      ("kvctl backup create noon --base monday", "store only the changes since a backup"),
      ("kvctl backup create nightly --rate 10MiB", "reduce the impact on clients"),
      ("kvctl backup create s3://backups/monday", "upload a backup to an object store"),
      ("kvctl backup create - | gzip > monday.gz", "write a backup to standard output"),
    ],
    positionals: [
      Positional("PATH", "a new or empty directory, s3://BUCKET/KEY, or - for standard output")
    ],
    flags: [
      Flag(
        BackupBases.flag.name, value: "PATH", repeats: true, isSetting: false,
        "store only the changes since this backup, which a restore then needs too. Further values"
          + " are its own bases, if they are not next to it"),
      BackupLocation.rateFlag,
      Flag(
        "allow-missing-replicas", isSetting: false,
        "continue if a replica of an ap keyspace with the default level 'one' is unavailable, or"
          + " if a node may hold writes of a sloppy keyspace. The backup may then lack acknowledged"
          + " writes and saga steps in those keyspaces"),
      BackupLocation.keyFlag,
    ] + S3Storage.flags,
    notes: [
      "The backup holds the cp keyspaces and sagas at one point in time, and every ap write that"
        + " was acknowledged at quorum before that point. Writes to cp keyspaces pause briefly at"
        + " the start. --timeout applies to each request.",
      "With --base, the command still reads the whole cluster, and also the base. Up to 24"
        + " increments can follow a full backup. All must have the same encryption key.",
      "An object store needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. AWS_SESSION_TOKEN,"
        + " AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE and AWS_MAX_ATTEMPTS are optional.",
      "Exits with 4 if the directory is not empty, the object exists, or the base does not fit."
        + " Exits with 1 if the base is missing or damaged, with 5 if the object store or too many"
        + " nodes are unavailable, and with 6 if it is unknown whether the store has completed the"
        + " upload.",
    ]
  ) { context in
    let rate: ReadRate = try BackupLocation.rate(context.settings)
    let location = try BackupLocation(context, isTarget: true)
    let bases = try BackupBases(of: location, context)
    let map: ClusterMap = try await context.client.map(context.baseOptions.core()).map
    let extended = try bases.extendedChain(in: map)
    var target: any BackupTarget = try location.create()
    let increment: IncrementTarget? = extended.map { IncrementTarget(target, over: $0, $1) }
    target = increment ?? target
    let manifest: BackupManifest
    do {
      manifest = try await context.client.operate { host in
        var taker = BackupTaker(host: host, options: try context.options())
        taker.rate = rate
        taker.allowsGap = context.settings.isOn("allow-missing-replicas")
        return try await taker.run(into: target)
      }
    } catch {
      // Leave nothing behind, so that the command can be repeated.
      target.discard()
      throw error
    }
    await record(context)
    if context.settings.isOn("allow-missing-replicas"),
      manifest.map.keyspaces.contains(where: \.apSettings.isSloppy)
    {
      Console.err("warning: the backup omits any write that a node still holds")
    }
    if let base = bases.given.first, location.isPipe || base.parts.folder != location.parts.folder {
      Console.err("note: the base is not next to the increment, so verify and restore need --base")
    }
    let needed: [String] = extended?.chain.links.map(\.name) ?? []
    let text = report(increment?.manifest ?? manifest, "created", location, needed, context)
    if location.isStandardStream { Console.err(text) } else { Console.out(text + "\n") }
    return .ok
  }

  static let verify = Kvctl.command(
    "backup verify", "check that a backup is complete and undamaged",
    examples: [
      ("kvctl backup verify /backups/monday", "read every file and check its checksums"),
      ("zcat monday.gz | kvctl backup verify -", "check a backup on standard input"),
    ],
    positionals: [BackupLocation.source], flags: [BackupBases.flag, BackupLocation.keyFlag],
    notes: [
      "The command needs no cluster. It checks an increment together with its bases. Exits with 1"
        + " if a backup is missing, incomplete or damaged, or if the encryption key does not match."
    ]
  ) { context in
    let location = try BackupLocation(context)
    var progress = Progress("verify")
    defer { progress.clear() }
    let (manifest, needed) = try verify(location, try BackupBases(of: location, context)) {
      progress.update(count: $0, share: $1)
    }
    progress.clear()
    Console.out(report(manifest, "verified", location, needed, context) + "\n")
    return .ok
  }

  /// Returns the backup's manifest, and the names of its bases.
  private static func verify(
    _ location: BackupLocation, _ bases: BackupBases, progress: (Int, Double?) -> Void
  ) throws -> (BackupManifest, needed: [String]) {
    // A pipe can be read only once, and shows only at its end whether it has an increment.
    if bases.given.isEmpty {
      let manifest: BackupManifest = try location.verify(progress: progress)
      guard let base: BackupManifest.Base = manifest.base else { return (manifest, []) }
      if location.isPipe {
        throw bases.missing(base, of: location, BackupBases.pipeReason)
      }
    }
    let chain: BackupChain = try bases.chain(endingWith: location)
    try chain.verify(progress: progress)
    return (chain.links[0].manifest, chain.links.dropFirst().map(\.name))
  }

  /// The backup is complete, so a failure here only leaves the metric out of date.
  private static func record(_ context: Context) async {
    do {
      try await Administration(context).change(.recordBackup)
    } catch {
      let reason = (error as? KVError)?.message ?? "\(error)"
      Console.reportError(
        "kvctl", "warning: the backup is complete, but its time was not recorded: \(reason)")
    }
  }

  private static func report(
    _ manifest: BackupManifest, _ verb: String, _ location: BackupLocation, _ needed: [String],
    _ context: Context
  ) -> String {
    let (rows, bytes) = manifest.full.totals
    let stored: UInt64 = manifest.totals.bytes
    let map = manifest.map
    guard context.form == .json else {
      let time = UTCTime.text(manifest.createdMilliseconds)
      let parts = [
        Measure.counted(map.keyspaces.count, "keyspace"),
        Measure.counted(map.partitions, "partition"), Measure.records(Int(clamping: rows)),
        Measure.show(bytes: bytes), "taken at \(time)",
      ]
      let name: String = location.name.escaped
      let line: String = "\(verb) the backup in \(name): \(parts.joined(separator: ", "))"
      guard !needed.isEmpty else { return line }
      return line + "\nIt is an increment that stores \(Measure.show(bytes: stored)), and needs:"
        + needed.map { "\n  \($0.escaped)" }.joined()
    }
    let members: [JSON.Member] = [
      .init("directory", .text(location.argument)),
      .init("created_at_ms", .unsigned(manifest.createdMilliseconds)),
      .init("partitions", .unsigned(UInt64(map.partitions))),
      .init("keyspaces", .array(map.keyspaces.map { .text($0.name) })),
      .init("records", .unsigned(rows)), .init("bytes", .unsigned(bytes)),
      .init("stored_bytes", .unsigned(stored)), .init("bases", .array(needed.map { .text($0) })),
    ]
    return JSON.object(members).line
  }
}
