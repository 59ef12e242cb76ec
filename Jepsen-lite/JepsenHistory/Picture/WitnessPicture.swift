internal import KVText

/// Renders a witness for a terminal, as an ASCII timeline of its operations.
///
/// ```
///  1  p0 write 1                      |----|
///  2  p1 write 2                                     |----|
///  3  p2 cas 2 -> 3 (outcome unknown)           |- - - - - - - - >
///  4  p3 read -> 1                                             |----|
/// ```
package enum WitnessPicture {
  /// Maximum number of operations drawn. Any further operations are only counted.
  package static let maximumRows = 60
  private static let minimumColumns = 40
  /// Length in characters at which a single word is truncated.
  private static let longestWord = 800

  /// Returns the timeline, followed by a table of times and the explanation. The timeline is at
  /// most `max(columns, minimumColumns)` characters wide.
  package static func text(_ witness: Witness, columns: Int = 80) -> String {
    var lines = picture(witness, columns: columns)
    guard !lines.isEmpty else { return "" }
    let order = witness.operations[0].lines == nil ? "time order, not to scale" : "event order"
    lines.append(" (in \(order); > marks an operation with no known end)")
    lines.append("")
    lines += table(witness, columns: columns)
    let cycle = CyclePicture.lines(witness, columns: max(columns, minimumColumns))
    if !cycle.isEmpty { lines += [""] + cycle }
    if !witness.explanation.isEmpty {
      lines.append("")
      for sentence in witness.explanation {
        lines += wrapped(sentence, columns: max(columns, minimumColumns), indent: "  ")
      }
    }
    return lines.joined(separator: "\n")
  }

  /// Draws one row per operation, up to `maximumRows`. Columns show the order of events, not the
  /// time between them. Simultaneous events share a column.
  package static func picture(_ witness: Witness, columns: Int = 80) -> [String] {
    let shown = witness.operations.prefix(maximumRows)
    guard !shown.isEmpty else { return [] }
    let columns = max(columns, minimumColumns)
    let names = shown.map { "p\($0.process) \($0.summary)" }
    let numberWidth = String(shown.count).count
    let longest = names.map(\.count).max() ?? 0
    let nameWidth = min(longest, (columns - numberWidth - 4) / 2)
    let width = columns - numberWidth - nameWidth - 4
    let positions = Positions(shown, width: width)
    var lines: [String] = []
    for (row, operation) in shown.enumerated() {
      let number = padded(String(row + 1), numberWidth, isRight: true)
      let name = padded(truncated(names[row], nameWidth), nameWidth)
      lines.append(" \(number)  \(name) \(bar(operation, positions, width))")
    }
    if witness.operations.count > maximumRows {
      lines.append(" and \(witness.operations.count - maximumRows) more operations")
    }
    return lines.map(trimmed)
  }

  /// Returns a table with the process, start, end and result of each operation, up to
  /// `maximumRows`. If the history has no times, the table has lines instead.
  package static func table(_ witness: Witness, columns: Int = 80) -> [String] {
    let shown = witness.operations.prefix(maximumRows)
    let first = shown.map(\.startNanoseconds).min() ?? 0
    let last = shown.map { $0.endNanoseconds ?? $0.startNanoseconds }.max() ?? 0
    func time(_ nanoseconds: UInt64?, line: UInt32?) -> String {
      guard let nanoseconds else { return "no response" }
      return line.map { "line \($0)" } ?? TimeText.text(nanoseconds - first, scale: last - first)
    }
    let starts = shown.map { time($0.startNanoseconds, line: $0.lines?.first) }
    let ends = shown.map {
      time($0.outcome == .unknown ? nil : $0.endNanoseconds, line: $0.lines?.last)
    }
    let widths = (
      max(5, starts.map(\.count).max() ?? 0), max(3, ends.map(\.count).max() ?? 0),
      max(7, shown.map { String($0.process).count }.max() ?? 0)
    )
    let numberWidth = String(shown.count).count
    let remaining = max(
      10, max(columns, minimumColumns) - widths.0 - widths.1 - widths.2 - numberWidth - 9)
    func line(_ number: String, _ process: String, _ start: String, _ end: String, _ words: String)
      -> String
    {
      trimmed(
        " \(padded(number, numberWidth, isRight: true))  \(padded(process, widths.2))  "
          + "\(padded(start, widths.0, isRight: true))  \(padded(end, widths.1, isRight: true))  "
          + truncated(words, remaining))
    }
    var lines = [line("", "process", "start", "end", "operation")]
    for (row, operation) in shown.enumerated() {
      lines.append(
        line(
          String(row + 1), String(operation.process), starts[row], ends[row], operation.summary))
    }
    return lines
  }

  /// Wraps `text` at spaces into lines of at most `columns` characters, each prefixed with
  /// `indent`. A word is split only if it is longer than a line, and is truncated if it would fill
  /// many lines. Control characters are escaped.
  package static func wrapped(_ text: String, columns: Int, indent: String = "") -> [String] {
    let width = max(1, columns - indent.count)
    var lines: [String] = []
    var line = ""
    for word in text.split(separator: " ") {
      var remaining = word
      // Avoid counting all characters of the word, because a value can have millions.
      if word.utf8.count > longestWord,
        let end = word.index(word.startIndex, offsetBy: longestWord, limitedBy: word.endIndex),
        end < word.endIndex
      {
        remaining = Substring("\(word[..<end])…(\(word.utf8.count) bytes)")
      }
      remaining = remaining.escaped[...]
      if !line.isEmpty, line.count + 1 + remaining.count > width {
        lines.append(indent + line)
        line = ""
      }
      while remaining.count > width {
        lines.append(indent + remaining.prefix(width))
        remaining = remaining.dropFirst(width)
      }
      line += (line.isEmpty ? "" : " ") + remaining
    }
    return line.isEmpty ? lines : lines + [indent + line]
  }

  /// Maps event times to columns. The distinct times are sorted and spaced evenly over the
  /// available width.
  private struct Positions {
    private let times: [UInt64]
    private let width: Int

    init(_ operations: ArraySlice<HistoryOperation>, width: Int) {
      var all = Set(operations.map(\.startNanoseconds))
      for operation in operations where operation.outcome != .unknown {
        if let end = operation.endNanoseconds { all.insert(end) }
      }
      times = all.sorted()
      self.width = width
    }

    func column(_ time: UInt64) -> Int {
      let rank = times.firstIndex(of: time) ?? 0
      // Reserve the last columns for operations that have no end.
      let room = max(1, width - 4)
      let step = min(6, room / max(1, times.count))
      return step > 0 ? rank * step : rank * room / times.count
    }
  }

  private static func bar(
    _ operation: HistoryOperation, _ positions: Positions, _ width: Int
  ) -> String {
    let start = positions.column(operation.startNanoseconds)
    var bar = String(repeating: " ", count: start) + "|"
    guard operation.outcome != .unknown, let endTime = operation.endNanoseconds else {
      let length = max(0, width - start - 2)
      bar += (0..<length).map { $0.isMultiple(of: 2) ? "-" : " " }.joined()
      return bar + ">"
    }
    let end = positions.column(endTime)
    if end > start { bar += String(repeating: "-", count: end - start - 1) + "|" }
    return bar
  }

  private static func truncated(_ text: String, _ width: Int) -> String {
    text.count > width ? String(text.prefix(max(0, width - 1))) + "…" : text
  }

  private static func padded(_ text: String, _ width: Int, isRight: Bool = false) -> String {
    let space = String(repeating: " ", count: max(0, width - text.count))
    return isRight ? space + text : text + space
  }

  private static func trimmed(_ line: String) -> String {
    var line = line
    while line.last == " " { line.removeLast() }
    return line
  }
}
