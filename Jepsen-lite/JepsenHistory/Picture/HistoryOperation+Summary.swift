internal import KVBase
internal import KVText

extension HistoryOperation {
  /// A short description of the operation and its result, such as `write 5`, `read -> absent` or
  /// `cas 1 -> 2 (outcome unknown)`.
  package var summary: String {
    let answered = outcome == .ok
    var words: String
    switch kind {
    case .read: words = answered ? "read -> \(Self.short(value))" : "read"
    case .scan: words = answered ? "scan -> \(Self.short(value))" : "scan"
    case .generate: words = answered ? "id -> \(Self.short(value))" : "id"
    case .pop: words = answered ? "pop -> \(Self.short(value))" : "pop"
    case .write: words = "write \(Self.short(value))"
    case .cas: words = "cas \(Self.short(expected)) -> \(Self.short(value))"
    case .delete where value != nil && result != nil: words = "delete \(Self.short(value))"
    case .delete, .release: words = kind.rawValue
    case .add, .append, .push: words = "\(kind.rawValue) \(Self.short(value))"
    case .transfer: words = Self.transfer(value)
    case .acquire: words = "acquire"
    case .txn: words = transaction
    }
    if answered, let result { words += " -> \(Self.short(result))" }
    switch outcome {
    case .ok: break
    case .mismatch: words += " (compare failed)"
    case .refused: words += " (refused)"
    case .unknown: words += " (outcome unknown)"
    }
    return words
  }

  /// Identifies the operation in a sentence, as in `process 1's read -> 3.45 (started at 12.074
  /// s)`.
  var mention: String {
    let start = lines.map { "on line \($0.first)" } ?? "at \(TimeText.text(startNanoseconds))"
    return "process \(process)'s \(summary) (started \(start))"
  }

  /// Identifies an operation that a model cannot interpret.
  var citation: String { lines == nil ? jsonLine : mention }

  private var transaction: String {
    let steps = microOperations?.map(summary(of:)) ?? registerSteps?.map(summary(of:)) ?? []
    guard !steps.isEmpty else { return "txn \(Self.short(value))" }
    return steps.prefix(12).joined(separator: ", ")
      + (steps.count > 12 ? ", \(steps.count - 12) more" : "")
  }

  private func summary(of step: MicroOperation) -> String {
    switch step {
    case .append(let key, let element): "append \(Self.truncated(key)) \(element.summary)"
    case .read(let key, let elements):
      summary(of: RegisterStep(isWrite: false, key: key, value: elements.map { .list($0) }))
    }
  }

  private func summary(of step: RegisterStep) -> String {
    let key = Self.truncated(step.key)
    let value = Self.short(step.value)
    return step.isWrite ? "w \(key) \(value)" : outcome == .ok ? "r \(key) -> \(value)" : "r \(key)"
  }

  fileprivate static func short(_ value: HistoryValue?) -> String {
    guard let value else { return "absent" }
    switch value {
    case .text(let text): return text.isEmpty ? "\"\"" : truncated(text)
    case .integer(let number): return String(number)
    case .list(let elements):
      // Show the last elements, because lists differ at the end.
      let shown = elements.suffix(6).map { short($0) }.joined(separator: " ")
      return "[" + (elements.count > 6 ? "\(elements.count - 6) more, " : "") + shown + "]"
    case .map(let fields):
      let shown = fields.prefix(6).map { "\(truncated($0.name)): \(short($0.value))" }
      let more = fields.count > 6 ? ", \(fields.count - 6) more" : ""
      return "{" + shown.joined(separator: ", ") + more + "}"
    }
  }

  private static func transfer(_ value: HistoryValue?) -> String {
    guard case .map(let fields) = value else { return "transfer \(short(value))" }
    guard fields.contains(where: { $0.name == "amount" }) else { return "change \(short(value))" }
    func part(_ name: String) -> String { short(fields.first { $0.name == name }?.value) }
    return "transfer \(part("amount")) from \(part("from")) to \(part("to"))"
  }

  /// Escapes `text` so that it fits on one line, and shortens it to 24 characters. It keeps
  /// the end, because strings that grow by appends differ there.
  private static func truncated(_ text: String) -> String {
    let quoted = JSON.quoted(text)
    let shown = quoted.utf8.count == text.utf8.count + 2 ? text.displayed : quoted.escaped
    return shown.count > 24 ? String(shown.prefix(9)) + "…" + shown.suffix(14) : shown
  }
}

extension HistoryValue {
  /// The value on one short line, for a report.
  package var summary: String { HistoryOperation.short(self) }
}

extension String {
  /// A key or a name for a report. Text with control characters is quoted and escaped.
  package var displayed: String {
    escaped.utf8.count == utf8.count ? self : JSON.quoted(self).escaped
  }
}

/// Formats durations for display.
package enum TimeText {
  /// Formats `nanoseconds` in s, ms, us or ns. If `scale` is given, it determines the unit. Pass
  /// the longest duration of a table as `scale` to give all entries the same unit.
  package static func text(_ nanoseconds: UInt64, scale: UInt64? = nil) -> String {
    let units: [(least: UInt64, name: String)] = [
      (10_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us"),
    ]
    let scale = scale ?? nanoseconds
    for (least, name) in units where scale >= least {
      let unit: UInt64 = name == "s" ? 1_000_000_000 : least
      let thousandths = nanoseconds / (unit / 1000)
      let fraction = String(thousandths % 1000)
      return "\(thousandths / 1000)." + String(repeating: "0", count: 3 - fraction.count) + fraction
        + " " + name
    }
    return "\(nanoseconds) ns"
  }
}
