internal import KVCommandLine

/// Tokenizer for one line of a schedule, one command of `jepsen-lite stage`, or a flag that names
/// nodes. It ignores case, and whitespace around punctuation.
struct ScheduleTokenizer {
  private var words: ArraySlice<Substring>

  init(_ line: some StringProtocol) {
    // No token contains `#`, so it starts a comment even without a space. The colon becomes a
    // separate token, so that `10s:` parses like `10 s :`.
    let spaced = line.prefix { $0 != "#" }.lowercased().replacing(":", with: " : ")
    var text = spaced.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    // A list such as `n1, n2 / n3` or `n1 -> n2` is one token. `>` comes first to complete `- >`.
    for mark in [">", "->", ",", "/"] {
      text = text.replacing(" " + mark, with: mark).replacing(mark + " ", with: mark)
    }
    words = text.split(separator: " ")[...]
  }

  var isEmpty: Bool { words.isEmpty }
  var next: Substring? { words.first }
  var remaining: String { words.joined(separator: " ") }

  mutating func word(_ what: String) throws(FaultSchedule.Problem) -> Substring {
    guard let word = words.popFirst() else {
      throw FaultSchedule.Problem(text: "the line is incomplete: expected \(what)")
    }
    return word
  }

  mutating func skip(_ expected: String) -> Bool {
    guard let word = words.first, word == expected else { return false }
    words.removeFirst()
    return true
  }

  mutating func expect(_ expected: String) throws(FaultSchedule.Problem) {
    guard !skip(expected) else { return }
    throw FaultSchedule.Problem(
      text: "expected '\(expected)' \(words.first.map { "before '\($0)'" } ?? "at end of line")")
  }

  mutating func number(_ range: ClosedRange<Int>) throws(FaultSchedule.Problem) -> Int {
    let word = try word("a number")
    guard let number = Int(word), range.contains(number) else {
      throw FaultSchedule.Problem(
        text: "'\(word)' is not a whole number from \(range.lowerBound) to \(range.upperBound)")
    }
    return number
  }

  /// Parses a size such as `100000` or `64 KiB`.
  mutating func bytes(_ range: ClosedRange<Int>) throws(FaultSchedule.Problem) -> Int {
    var text = String(try word("a size"))
    if let unit = next, unit.first?.isLetter == true, Measure.bytes(text + unit) != nil {
      text += words.removeFirst()
    }
    guard let bytes = Int(text) ?? Measure.bytes(text), range.contains(bytes) else {
      throw FaultSchedule.Problem(
        text: "'\(text)' is not a whole number of bytes from \(range.lowerBound) to "
          + "\(range.upperBound)")
    }
    return bytes
  }

  /// Parses a time such as `10 s`, `1.5s` or `1 min 30 s`, and rounds it to milliseconds.
  mutating func time() throws(FaultSchedule.Problem) -> Int {
    let (text, milliseconds) = try duration()
    _ = skip(":")
    guard let rounded = milliseconds?.rounded(), (0..<864e5).contains(rounded) else {
      throw FaultSchedule.Problem(
        text: "invalid time '\(text)': expected less than one day, written like 10 s, 250 ms "
          + "or 2 min")
    }
    return Int(rounded)
  }

  /// Parses a parameter of a fault, such as `20 ms` or `-5s`.
  mutating func milliseconds(_ range: ClosedRange<Int>) throws(FaultSchedule.Problem) -> Int {
    let (text, milliseconds) = try duration()
    guard let milliseconds, let whole = Int(exactly: milliseconds), range.contains(whole) else {
      throw FaultSchedule.Problem(
        text: "invalid time '\(text)': expected whole milliseconds from \(range.lowerBound) ms to "
          + "\(range.upperBound) ms")
    }
    return whole
  }

  /// Parses a period such as `every 500 ms`.
  mutating func period() throws(FaultSchedule.Problem) -> Int {
    try expect("every")
    return try milliseconds(1...60_000)
  }

  /// Consumes a duration with an optional sign. Each sign, number and unit may be a separate word.
  /// `milliseconds` is `nil` if the text is not a duration.
  private mutating func duration() throws(FaultSchedule.Problem) -> (
    text: String, milliseconds: Double?
  ) {
    var last = try word("a time")
    var text = String(last)
    while true {
      let hasUnit = last.contains(where: \.isLetter) && last.last?.isNumber == false
      let milliseconds = hasUnit ? Self.milliseconds(in: text) : nil
      let continues = hasUnit ? milliseconds != nil && next?.first?.isNumber == true : next != ":"
      guard continues else { return (text, milliseconds) }
      last = try word("a time unit")
      text += " " + last
    }
  }

  private static func milliseconds(in text: String) -> Double? {
    var unsigned = text[...]
    let sign = text.hasPrefix("-") || text.hasPrefix("+") ? unsigned.removeFirst() : "+"
    // Rounding to microseconds removes floating-point error.
    let size = Measure.duration(String(unsigned)).map { ($0 / .microseconds(1)).rounded() / 1000 }
    return size.map { sign == "-" ? -$0 : $0 }
  }
}
