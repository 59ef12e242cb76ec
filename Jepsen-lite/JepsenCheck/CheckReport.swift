internal import JepsenHistory
internal import JepsenTransactions
internal import KVBase
internal import KVCommandLine
internal import KVText

/// The result of `jepsen-lite check`, rendered as text or as JSON.
struct CheckReport {
  var file: String
  var recorded: RecordedHistory
  var readNanoseconds: UInt64
  /// `nil` if the history was refused, because no model fits it or several disagree.
  var model: CheckModel?
  var isModelGiven: Bool
  var isolation: Isolation
  var verdict: Verdict
  var warnings: [String]
  var decisionNanoseconds: UInt64

  private static let columns = 80

  private var isTransactional: Bool { model?.isTransactional ?? false }
  private var counts: OutcomeCounts { OutcomeCounts(recorded.operations) }
  private var keys: Int {
    var keys: Set<String> = []
    for operation in recorded.operations {
      if operation.kind == .txn {
        keys.formUnion(operation.keys)
      } else {
        keys.insert(operation.key)
      }
    }
    return keys.count
  }
  private var processes: Int { Set(recorded.operations.map(\.process)).count }

  var size: String {
    let keys = keys
    let processes = processes
    return "\(Measure.grouped(recorded.operations.count)) operations on"
      + " \(Measure.grouped(keys)) \(keys == 1 ? "key" : "keys") by \(Measure.grouped(processes))"
      + " \(processes == 1 ? "process" : "processes")"
  }

  var text: String {
    let counts = counts
    var lines = heading(
      "\(size); \(Measure.grouped(recorded.bytes)) bytes of \(recorded.layout) read in"
        + " \(Self.seconds(readNanoseconds)) s")
    var outcomes =
      "\(Measure.grouped(counts.ok)) ok, \(Measure.grouped(counts.mismatched)) failed cas,"
      + " \(Measure.grouped(counts.refused)) refused, \(Measure.grouped(counts.unknown)) unknown"
    if recorded.skippedEvents > 0 {
      outcomes += "; \(Measure.grouped(recorded.skippedEvents)) nemesis events skipped"
    }
    lines += WitnessPicture.wrapped(outcomes, columns: Self.columns, indent: "  ")
    let name = model.map { $0.rawValue + (isModelGiven ? "" : " (inferred)") }
    lines.append("  model: \(name ?? "undetermined")")
    lines.append("")
    let decided =
      switch verdict.status {
      case .invalid: ""
      case .unknown: ", undecided after \(Self.seconds(decisionNanoseconds)) s"
      case .passed, .violated:
        ", decided in \(Self.seconds(decisionNanoseconds)) s by \(verdict.method)"
      }
    lines += WitnessPicture.wrapped(
      "\(verdict.status.rawValue.uppercased()): \(verdict.name)\(decided)",
      columns: Self.columns)
    lines += WitnessPicture.wrapped(verdict.text, columns: Self.columns, indent: "  ")
    if let witness = verdict.witness { lines += self.lines(of: witness) }
    return lines.joined(separator: "\n")
  }

  /// A path with spaces gets a line of its own, because wrapping would split it.
  private func heading(_ summary: String) -> [String] {
    let name = CheckInput.name(file)
    guard file.contains(" ") else {
      return WitnessPicture.wrapped("\(name): \(summary)", columns: Self.columns)
    }
    return ["\(name):"] + WitnessPicture.wrapped(summary, columns: Self.columns, indent: "  ")
  }

  private func lines(of witness: Witness) -> [String] {
    let key = witness.key.isEmpty ? "\"\"" : witness.key.displayed
    let count = witness.operations.count
    let subject =
      isTransactional
      ? (count == 1 ? "transaction, T1" : "transactions, T1 to T\(count)")
      : "\(count == 1 ? "operation" : "operations") on key \(key)"
    // Continuation lines are indented, so that a key cannot imitate the line of a verdict.
    var title = WitnessPicture.wrapped(
      "Witness: \(count) \(subject)",
      columns: Self.columns, indent: "  ")
    title[0].removeFirst(2)
    let names = Set(witness.operations.map(\.process)).sorted().compactMap { process in
      recorded.processNames[process].map { "Process \(process) is \(JSON.quoted($0))." }
    }
    title += WitnessPicture.wrapped(
      names.joined(separator: " "), columns: Self.columns, indent: "  ")
    for (row, position) in positions(of: witness).enumerated().prefix(WitnessPicture.maximumRows) {
      guard let position else { continue }
      title += WitnessPicture.wrapped(
        "\(isTransactional ? "T" : "Operation ")\(row + 1) is on \(position.text).",
        columns: Self.columns, indent: "  ")
    }
    return [""] + title + ["", WitnessPicture.text(witness, columns: Self.columns)]
  }

  private func positions(of witness: Witness) -> [FilePosition?] {
    recorded.indexes(of: witness).map { $0.map { recorded.positions[$0] } }
  }

  /// The whole output of a check that exceeded its memory limit.
  static func memoryRefusal(_ arguments: CheckArguments, limitBytes: Int) -> String {
    let text =
      "Reading and checking the history needs more than \(Measure.show(bytes: UInt64(limitBytes)))."
      + " Pass a larger --memory, or split the history by key."
    guard arguments.isJSON else {
      let lines = WitnessPicture.wrapped(text, columns: columns, indent: "  ")
      return (["UNKNOWN: memory limit exceeded"] + lines).joined(separator: "\n")
    }
    // Scripts find the same fields as in a complete report.
    let unknownFields = [
      "format", "bytes", "operations", "keys", "processes", "ok", "mismatched", "refused",
      "unknown", "skipped_events", "read_seconds", "model", "check", "method", "decision_seconds",
      "witness", "isolation",
    ]
    return object(
      [
        ("file", JSON.quoted(arguments.file)),
        ("verdict", JSON.quoted(Verdict.Status.unknown.rawValue)),
        ("text", JSON.quoted("Memory limit exceeded. \(text)")), ("warnings", "[]"),
      ] + unknownFields.map { ($0, "null") })
  }

  var json: String {
    let counts = counts
    var fields: [(String, String)] = [
      ("file", JSON.quoted(file)),
      ("format", JSON.quoted(recorded.format.rawValue)),
      ("bytes", "\(recorded.bytes)"),
      ("operations", "\(counts.total)"),
      ("keys", "\(keys)"),
      ("processes", "\(processes)"),
      ("ok", "\(counts.ok)"),
      ("mismatched", "\(counts.mismatched)"),
      ("refused", "\(counts.refused)"),
      ("unknown", "\(counts.unknown)"),
      ("skipped_events", "\(recorded.skippedEvents)"),
      ("read_seconds", Self.seconds(readNanoseconds)),
      ("model", model.map { JSON.quoted($0.rawValue) } ?? "null"),
      ("isolation", isTransactional ? JSON.quoted(isolation.rawValue) : "null"),
      ("check", JSON.quoted(verdict.name)),
      ("verdict", JSON.quoted(verdict.status.rawValue)),
      ("method", JSON.quoted(verdict.method)),
      ("decision_seconds", Self.seconds(decisionNanoseconds)),
      ("text", JSON.quoted(verdict.text)),
      ("warnings", "[\(warnings.map(JSON.quoted).joined(separator: ","))]"),
    ]
    fields.append(("witness", verdict.witness.map(json(of:)) ?? "null"))
    if !recorded.processNames.isEmpty {
      let names = recorded.processNames.sorted { $0.key < $1.key }
      fields.append(("process_names", Self.object(names.map { ("\($0)", JSON.quoted($1)) })))
    }
    return Self.object(fields)
  }

  private static func object(_ fields: [(String, String)]) -> String {
    "{" + fields.map { "\(JSON.quoted($0.0)):\($0.1)" }.joined(separator: ",") + "}"
  }

  private func json(of witness: Witness) -> String {
    let places = positions(of: witness).map { position -> String in
      guard let position else { return "null" }
      return Self.object([
        ("line", "\(position.first.line)"), ("index", "\(position.first.index)"),
        ("last_line", "\(position.last.line)"), ("last_index", "\(position.last.index)"),
      ])
    }
    let operations = witness.operations.map(\.jsonLine).joined(separator: ",")
    let sentences = witness.explanation.map(JSON.quoted).joined(separator: ",")
    let labels = witness.cycle.map(JSON.quoted).joined(separator: ",")
    return "{\"key\":\(JSON.quoted(witness.key)),\"operations\":[\(operations)],"
      + "\"positions\":[\(places.joined(separator: ","))],"
      + "\"explanation\":[\(sentences)]" + (labels.isEmpty ? "}" : ",\"cycle\":[\(labels)]}")
  }

  /// Formats nanoseconds as seconds with three decimal places.
  private static func seconds(_ nanoseconds: UInt64) -> String {
    let milliseconds = String(nanoseconds / 1_000_000 % 1000)
    return "\(nanoseconds / 1_000_000_000)."
      + String(repeating: "0", count: 3 - milliseconds.count) + milliseconds
  }
}
