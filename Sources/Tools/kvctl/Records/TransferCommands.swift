internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVLoop

/// The `kvctl import` and `kvctl export` commands. Both use one `TransferLine` per record.
enum TransferCommands {
  static let all: [Subcommand] = [importRecords, exportRecords]

  private struct Line: Sendable {
    var number: Int
    var text: [UInt8]
    var record: Result<TransferLine, UsageError>

    init(_ number: Int, _ text: [UInt8]) {
      self.number = number
      self.text = text
      do throws(UsageError) { record = .success(try TransferLine(parsing: text)) } catch {
        record = .failure(error)
      }
    }
  }

  static let importRecords = Kvctl.command(
    "import", "import records from a JSON Lines file",
    examples: [
      ("kvctl import data.jsonl", "import a file written by 'export'"),
      ("zcat data.gz | kvctl import -", "import from standard input"),
      ("kvctl import data.jsonl.failed", "retry the lines that failed earlier"),
    ],
    positionals: [
      Positional("FILE", optional: true, "input file, or - for standard input (the default)")
    ],
    flags: [
      Flag("parallel", value: "N", default: "128", "number of requests in flight, 1 to 1000"),
      Flag(
        "failures", value: "FILE", isSetting: false,
        "write the failed lines to FILE, so that you can retry them; overwrites FILE. By default"
          + " they go to INPUT.failed, where INPUT is the input file. If that file exists, they go"
          + " to INPUT.failed-2, and so on"),
      Kvctl.keyspaceFlag, Kvctl.writeLevelFlag,
    ],
    notes: [
      "Each line has the form {\"key\":\"…\",\"value\":\"…\"}. Add \"key_base64\":true if the key"
        + " is base64-encoded, and \"value_base64\":true if the value is. For an ap keyspace,"
        + " \"expires_at_ms\" sets the expiry time in milliseconds since 1970. Values that have"
        + " already expired are skipped and counted.",
      "Exits with 1 if any line failed.",
    ]
  ) { context in
    let path = context.positional(0) ?? "-"
    let options = try context.options()
    let parallel = try context.settings.integer("parallel", in: 1...1000) ?? 128
    var input = try LineReader(path: path)
    var failures = ImportFailures()
    var progress = Progress("import")
    var tally = Tally()
    var siblings = ImportedSiblings()
    var number = 0
    let client = context.client
    await withTaskGroup(of: (Line, LineResult).self) { group in
      var running = 0
      func awaitOne() async {
        guard let (line, end) = await group.next() else { return }
        running -= 1
        let problem = tally.add(end)
        for text in failures.end(line.number, line.text, problem) { Console.err(text) }
      }
      do {
        while let text = try input.next(limit: Limits.commandBytes * 4) {
          number += 1
          if text.allSatisfy({ $0 == 32 || $0 == 9 }) { continue }
          while running >= parallel { await awaitOne() }
          let line = Line(number, text)
          if case .success(let record) = line.record { siblings.add(record.key) }
          failures.begin(number)
          running += 1
          group.addTask { (line, await put(line, client, options)) }
          let share = input.size.map { Double(input.bytesRead) / Double(max(1, $0)) }
          progress.update(count: tally.imported, share: share)
        }
      } catch {
        failures.begin(number + 1)
        let problem = ImportFailures.Problem("\(error)", isPermanent: true)
        for text in failures.end(number + 1, nil, problem) { Console.err(text) }
      }
      while running > 0 { await awaitOne() }
    }
    progress.clear()
    let kept = try saveFailedLines(failures.lines, of: path, context.settings)
    let again = context.settings.command(again: [kept ?? path], omitting: ["failures"])
    Console.err(
      tally.summary(seconds: progress.seconds)
        + failures.summary(path: kept, command: again))
    if siblings.count > 0, try await !context.keepsSiblings() {
      Console.err(siblings.warning(in: options.keyspace))
    }
    return failures.count == 0 ? .ok : .other
  }

  /// Saves the failed lines and returns the file's path. Returns `nil` if `lines` is empty, or if
  /// the input is standard input and `--failures` was not given.
  private static func saveFailedLines(
    _ lines: [[UInt8]], of path: String, _ settings: Settings
  ) throws(FileError) -> String? {
    let defaultPath = path == "-" ? nil : "\(path).failed"
    let given = settings.text("failures")
    guard !lines.isEmpty else {
      if let name = given ?? defaultPath, Console.isFile(name) {
        Console.err("\(name) is left over from an earlier import; remove it if it is not needed")
      }
      return nil
    }
    let unused = defaultPath.map { ImportFailures.unusedPath($0, exists: Console.isFile) }
    guard let name = given ?? unused else { return nil }
    var output = try FileWriter(path: name)
    for line in lines { try output.write(line: line) }
    try output.commit()
    return name
  }

  /// The result of importing one line.
  private enum LineResult {
    case imported
    case expired
    case failed(ImportFailures.Problem)
  }

  private struct Tally {
    private(set) var imported = 0
    private var expired = 0

    /// Counts the result of a line. Returns the problem if the line failed, and `nil` otherwise.
    mutating func add(_ end: LineResult) -> ImportFailures.Problem? {
      switch end {
      case .imported: imported += 1
      case .expired: expired += 1
      case .failed(let problem): return problem
      }
      return nil
    }

    func summary(seconds: Double) -> String {
      let text = "\(Measure.records(imported)) imported in \(Measure.decimal(seconds)) s"
      guard expired > 0 else { return text }
      return text + ", \(Measure.grouped(expired)) left out as already expired"
    }
  }

  private static func put(_ line: Line, _ client: Client, _ options: CallOptions) async
    -> LineResult
  {
    let record: TransferLine
    switch line.record {
    case .success(let parsed): record = parsed
    case .failure(let error): return .failed(.init("\(error)", isPermanent: true))
    }
    var options = options
    if let expiry = record.expiry {
      let now = SystemClock.wallMilliseconds()
      guard !expiry.hasPassed(at: now) else { return .expired }
      options.timeToLive = expiry.timeToLive(at: now)
    }
    let outcome = await client.perform(
      .mutate(key: record.key, .put(value: record.value)), options)
    switch outcome {
    case .applied(.written, _), .stored: return .imported
    default: break
    }
    let error = KVError(outcome)
    return .failed(.init(error.message, isPermanent: error.kind == .invalidArgument))
  }

  static let exportRecords = Kvctl.command(
    "export", "export records to a JSON Lines file",
    examples: [
      ("kvctl export data.jsonl", "export to a file"),
      ("kvctl export - | gzip > data.gz", "export to standard output"),
    ],
    positionals: [
      Positional("FILE", optional: true, "output file, or - for standard output (the default)")
    ],
    flags: [
      Flag("prefix", value: "PREFIX", isSetting: false, "export only keys that start with PREFIX"),
      Kvctl.keyspaceFlag,
    ] + Kvctl.readFlags,
    notes: [
      "An export is not a snapshot: a record that changes during the export has its old or its new"
        + " value. FILE is replaced only after all records are written, so a failed export leaves"
        + " it unchanged.",
      "If a key in an ap keyspace has siblings, each is exported as a separate line. To preserve"
        + " them, import the file into a keyspace that keeps siblings; other keyspaces keep one"
        + " value per key. A value with a time to live has the field \"expires_at_ms\", its expiry"
        + " time in milliseconds since 1970.",
    ]
  ) { context in
    let path = context.positional(0) ?? "-"
    let options = try context.options()
    var output = try FileWriter(path: path)
    var progress = Progress("export")
    let prefix = try context.bytes(context.settings.text("prefix") ?? "", "the prefix")
    var query = ScanQuery(prefix: prefix, limit: 1024)
    var done = 0
    repeat {
      let outcome = await context.client.perform(.scan(query), options)
      guard let page = ShownRecord.page(outcome) else {
        progress.clear()
        throw KVError(outcome)
      }
      for record in page.records {
        try output.write(line: Array(TransferLine(record).json(context).line.utf8))
      }
      done += page.records.count
      progress.update(count: done, share: nil)
      query.token = page.next
    } while query.token != nil
    try output.commit()
    progress.clear()
    Console.err("\(Measure.records(done)) exported in \(Measure.decimal(progress.seconds)) s")
    return .ok
  }
}
