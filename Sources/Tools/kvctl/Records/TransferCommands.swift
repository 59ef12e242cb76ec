internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVImport
internal import KVText
internal import KVWire

/// The `kvctl import` and `kvctl export` commands.
enum TransferCommands {
  static let all: [Subcommand] = [importRecords, exportRecords]

  static let importRecords = Kvctl.command(
    "import", "import records from JSON, CSV, .env, etcd or Consul",
    examples: [
      ("kvctl import data.jsonl", "import a file written by 'export'"),
      ("zcat data.gz | kvctl import -", "import from standard input"),
      ("kvctl import settings.csv", "import a table with the columns key and value"),
      ("kvctl import users.csv --key id", "store each row of a table as a JSON object"),
      ("kvctl import app.env", "import NAME=VALUE lines"),
      ("etcdctl get '' --prefix -w json | kvctl import", "copy all keys from etcd"),
      ("kvctl import data.jsonl --if-absent", "add only the keys that do not exist"),
      ("kvctl import data.jsonl.failed", "retry the lines that failed earlier"),
    ],
    positionals: [
      Positional("FILE", optional: true, "input file, or - for standard input (the default)")
    ],
    flags: [
      Flag(
        "format", value: "FORMAT", isSetting: false,
        "jsonl, json, etcd, consul, csv, tsv, env or object. By default the format is detected"
      ).offering(ImportFormat.allCases.map(\.rawValue)),
      Flag(
        "key", value: "COLUMN", isSetting: false,
        "store each row of a table, or each JSON object, as a JSON object under the key in this"
          + " column or field. Its letter case matters only if several names fit"),
      Flag(
        "key-prefix", value: "PREFIX", isSetting: false, "with --key, put PREFIX before each key"),
      Flag(
        "header", value: "WHETHER", isSetting: false,
        "yes or no: whether the first row of a table is a header. It is required unless that row"
          + " names the columns key and value"),
      Flag(
        "quotes", value: "WHETHER", isSetting: false,
        "yes or no: whether a quote at the start of a cell encloses it. By default it does, but a"
          + " cell that seems to contain other rows fails"),
      Flag(
        "encoding", value: "NAME", isSetting: false,
        "encoding of input without a byte-order mark, such as windows-1252, UTF-16LE or another"
          + " name from 'iconv -l'. The default is UTF-8"),
      Flag(
        "if-absent", isSetting: false,
        "skip the keys that exist, so that the first record for a key wins. Needs a cp keyspace"),
      Flag(
        "add", isSetting: false,
        "import into a counter keyspace that is not empty, and add the values to its counters"),
      Flag(
        "allow-loss", isSetting: false,
        "accept input that cannot be stored completely, such as unknown fields, leases, siblings"
          + " or a partial etcd response"),
      Flag(
        "parallel", value: "N", default: "\(Importer.maximumParallel)",
        "number of records in flight, 1 to \(Importer.maximumParallel), with at most 2 MiB in all"),
      Flag(
        "failures", value: "FILE", isSetting: false,
        "write the failed lines to FILE, so that you can retry them; overwrites FILE. By default"
          + " they go to INPUT.failed, where INPUT is the input file. If that file exists, they go"
          + " to INPUT.failed-2, and so on"),
      Kvctl.keyspaceFlag, Kvctl.writeLevelFlag,
    ],
    notes: [
      "A record in JSON is {\"key\":\"…\",\"value\":\"…\"}. Add \"key_base64\":true if the key"
        + " is base64-encoded, and \"value_base64\":true if the value is. The field"
        + " \"expires_at_ms\" sets the expiry time in milliseconds since 1970. Values that have"
        + " already expired are skipped and counted.",
      "A value that is a number, a boolean, an array or an object is stored as its JSON text. The"
        + " format object is one JSON object whose fields are the keys.",
      "The last record for a key wins, but consecutive records with different values count as"
        + " siblings. In a keyspace that keeps siblings, every record becomes a sibling. With"
        + " --key, a row fails if its key is missing or repeats an earlier one.",
      "In a set keyspace, each value is added as a member. In a counter keyspace, each value is"
        + " added to its counter, so the keyspace must be empty. An increment with an unknown"
        + " outcome is reported, but is neither repeated nor saved with the failed lines.",
      "Without --allow-loss, a record fails and is not written if a part of it would be lost.",
      "Exits with 1 if any record failed or the input is incomplete, and with 7 if permission for"
        + " any record was denied.",
    ]
  ) { context in
    let path = context.positional(0) ?? "-"
    let settings = context.settings
    let format = try settings.choice("format", ImportFormat.allCases.map { ($0.rawValue, $0) })
    let hasHeader = try settings.choice("header", [("yes", true), ("no", false)])
    let hasQuotes = try settings.choice("quotes", [("yes", true), ("no", false)])
    let parallel: Int =
      try settings.integer("parallel", in: 1...Importer.maximumParallel) ?? Importer.maximumParallel
    let options = try context.options()
    let client = context.client
    let keys: RowKeys? = try rowKeys(context)
    var file = try LineReader(path: path, decoder: decoder(settings))
    noteInterruption("you can repeat it with the same input")
    defer { InterruptionNote.disable() }
    let map: ClusterMap? = try await map(with: options.keyspace, context)
    let keyspace: KeyspaceDescriptor? = map?.keyspace(named: options.keyspace)
    // If the keyspace is unknown, assume the case in which a value could be lost.
    let conflict: KVBase.ConflictPolicy = keyspace?.apSettings.conflict ?? .lastWriteWins
    let sender = PutSender(
      client: client, options: options, condition: settings.isOn("if-absent") ? .ifAbsent : .always,
      pages: map.flatMap { WritePages(client, options, in: $0) }, conflict: conflict)
    if settings.isOn("if-absent"), keyspace?.mode == .ap {
      throw UsageError(
        "--if-absent needs a cp keyspace, but '\(options.keyspace)' is an ap keyspace")
    }
    try BinaryInput.check(
      try file.peekUndecoded(count: BinaryInput.sampleBytes), name: path == "-" ? "the input" : path
    )
    var reader = try ImportReader(
      ImportInput { try file.nextChunk() }, path: path, format: format, hasHeader: hasHeader,
      hasQuotes: hasQuotes, keys: keys)
    reader.allowsLoss = settings.isOn("allow-loss")
    let given = settings.text("failures")
    let isInput = given.map { $0 != "-" && file.isSameFile(as: $0) } ?? false
    let retryFile = RetryFile(input: path, given: given, isInput: isInput)
    if conflict == .counter {
      try await prepareCounters(replacesInput: isInput, context)
    } else if settings.isOn("add"), keyspace != nil {
      throw UsageError("--add applies only to a counter keyspace")
    }
    var importer = Importer(
      parallel: parallel, timeout: context.timeout, retryFile: retryFile,
      conflict: conflict, lane: sender.lane(of:)
    ) {
      let results: [Importer.PutResult] = await sender.put($0)
      for case .imported in results { InterruptionNote.increment() }
      return results
    }
    await importer.run(&reader) { file.size.map { Double(file.bytesRead) / Double(max(1, $0)) } }
    for warning in reader.warnings { Console.err(warning) }
    let saved = Result { try retryFile.commit() }
    let kept = try? saved.get()
    // The saved records are UTF-8 with any header that they need, and their format is known.
    let again = settings.command(
      again: [kept ?? path],
      adding: ["--format=\(reader.retryFormat)"] + (conflict == .counter ? ["--add"] : []),
      omitting: ["failures", "format", "header", "encoding", "add"])
    Console.err(importer.summary(path: kept, command: again))
    _ = try saved.get()
    if importer.wasDenied { return .notAuthorised }
    return importer.isComplete ? .ok : .other
  }

  private static func decoder(_ settings: Settings) throws(UsageError) -> TextDecoder {
    do { return try TextDecoder(encoding: settings.text("encoding")) } catch {
      throw UsageError(error.description)
    }
  }

  private static func noteInterruption(_ remedy: String) {
    InterruptionNote.enable(
      prefix: "kvctl: the import was interrupted (records imported: ", suffix: "); \(remedy)")
  }

  /// Throws if the import could add a value twice.
  private static func prepareCounters(replacesInput: Bool, _ context: Context) async throws {
    guard !replacesInput else {
      throw UsageError(
        "the file for the failed lines is the input, whose counters a retry could add twice; name"
          + " another file")
    }
    var options: CallOptions = try context.options()
    options.consistency = options.consistency ?? .all
    var pages = ScanPages(keysWithPrefix: Bytes(), context.client, options)
    while !context.settings.isOn("add"), let keys: [Bytes] = try await pages.next()?.scannedKeys {
      guard keys.isEmpty else {
        throw KVError(
          .rejected, .conditionFailed,
          "keyspace '\(options.keyspace)' is not empty, and an import adds to its counters; import"
            + " into a new keyspace, or use --add to add the values")
      }
    }
    noteInterruption("repeating it in this keyspace would add those records twice")
  }

  /// Endpoints of two clusters and invalid credentials end the import. Any other failure returns
  /// `nil`, and is reported for each record.
  private static func map(with name: String, _ context: Context) async throws(KVError)
    -> ClusterMap?
  {
    var options: CallOptions = context.baseOptions.core()
    options.keyspace = name
    do {
      return try await context.client.mapWithKeyspace(options)
    } catch {
      if error.kind == .invalidArgument || error.kind == .permissionDenied { throw error }
      return nil
    }
  }

  private static func rowKeys(_ context: Context) throws(UsageError) -> RowKeys? {
    let prefix: String? = context.settings.text("key-prefix")
    guard let column: String = context.settings.text("key") else {
      guard prefix == nil else { throw UsageError("--key-prefix needs --key") }
      return nil
    }
    return RowKeys(column: column, prefix: try context.bytes(prefix ?? "", "the prefix"))
  }

  static let exportRecords = Kvctl.command(
    "export", "export records to a JSON Lines file",
    examples: [
      ("kvctl export data.jsonl", "export to a file"),
      ("kvctl export - | gzip > data.gz", "export to standard output"),
      ("kvctl export data.jsonl --snapshot", "export the records of one instant"),
      ("kvctl export data.jsonl --from-backup monday", "export from a backup"),
      ("kvctl export --key user/1 --from-backup monday | kvctl import", "restore one key"),
    ],
    positionals: [
      Positional("FILE", optional: true, "output file, or - for standard output (the default)")
    ],
    flags: [
      Flag("prefix", value: "PREFIX", isSetting: false, "export only keys that start with PREFIX"),
      Flag(
        "key", value: "KEY", repeats: true, isSetting: false,
        "export only this key, and exit with 3 if it does not exist. Can be repeated"),
      Flag(
        "allow-loss", isSetting: false,
        "export only strings: skip Redis collections and the keys that have a lease"),
      Kvctl.keyspaceFlag,
    ] + Kvctl.readFlags + SnapshotPages.flags,
    notes: [
      "At the levels linearizable and quorum, an export of a cp keyspace has each transaction"
        + " completely or not at all. If it cannot ensure that, as after a node's restart, an"
        + " export to a file starts again, and one to standard output or a pipe exits with 5."
        + " Without --snapshot, a record that changes during the export has its old or its new"
        + " value.",
      "FILE is replaced only after all records are written, so a failed export leaves it"
        + " unchanged. FILE gets the mode 0600, and its extension must not name another format.",
      SnapshotPages.note,
      "An export covers one keyspace. The other keyspaces are named on standard error.",
      "If a key in an ap keyspace has siblings, each is exported as a separate line. To preserve"
        + " them, import the file into a keyspace that keeps siblings; other keyspaces keep one"
        + " value per key. A value with a time to live has the field \"expires_at_ms\", its expiry"
        + " time in milliseconds since 1970.",
      "A counter is one line. Each member of a set is one line, with the member as its value.",
      "An export cannot contain leases, or Redis hashes, lists, sets, sorted sets and streams."
        + " If it finds such a key, it exits with 4, unless --allow-loss is given. A backup"
        + " includes them. An export to standard output or a pipe reads the keys twice, to find"
        + " them before it writes.",
    ],
    advice: ["format": "an export always contains JSON Lines"]
  ) { context in
    let path = context.positional(0) ?? "-"
    let options = try context.options()
    var progress = Progress("export")
    let (pages, done) = try await ReadRestarts.run {
      try await export(to: path, &progress, context)
    }
    Console.err(
      "\(Measure.records(done)) exported in \(Measure.decimal(progress.seconds)) s\(pages.summary)")
    guard !context.settings.has("key") else { return .ok }
    do throws(KVError) {
      let all: [String] =
        if let snapshot: SnapshotPages = pages.snapshot {
          snapshot.keyspaces
        } else {
          try await context.client.keyspaces(options: context.baseOptions).map(\.name)
        }
      if let note = omissionNote(exported: options.keyspace, of: all) { Console.err(note) }
    } catch {
      Console.err("cannot list the keyspaces that were not exported: \(error.message)")
    }
    return .ok
  }

  /// Makes one attempt. Returns the finished pages and the number of records.
  private static func export(to path: String, _ progress: inout Progress, _ context: Context)
    async throws -> (ExportPages, Int)
  {
    var output = try ExportFile.open(path)
    let isDirect: Bool = output.isDirect
    var pages = try await ExportPages(context)
    if isDirect { try await pages.check() }
    var done = 0
    var line: [UInt8] = []
    defer { progress.clear() }
    do {
      while let records = try await pages.next() {
        for record in records {
          line.removeAll(keepingCapacity: true)
          TransferLine.json(record, context).write(into: &line)
          try output.write(line: line)
        }
        done += records.count
        progress.update(count: done, share: pages.snapshot.map { Double(done) / Double($0.count) })
      }
    } catch let error as KVError where error.kind == .scanExpired && isDirect {
      throw KVError(
        .rejected, .unavailable,
        "scan expired after \(Measure.records(done)): the nodes lost the state that the export was"
          + " reading, as after a restart; discard the output and repeat the export, or export to a"
          + " file, which starts again by itself")
    }
    try output.commit()
    return (pages, done)
  }

  /// Further keyspaces are only counted in the note.
  private static let maximumNamedKeyspaces = 20

  /// Returns the note that names the other keyspaces, or `nil` if there are none.
  static func omissionNote(exported: String, of keyspaces: [String]) -> String? {
    let others = keyspaces.filter { $0 != exported }.sorted()
    guard !others.isEmpty else { return nil }
    let names = others.prefix(maximumNamedKeyspaces).map { "'\($0.escaped)'" }
    let rest = others.count > names.count ? " and \(others.count - names.count) more" : ""
    return "only keyspace '\(exported.escaped)' was exported, not \(names.joined(separator: ", "))"
      + "\(rest); export each keyspace with --keyspace NAME"
  }
}
