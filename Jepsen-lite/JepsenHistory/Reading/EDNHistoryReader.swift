internal import KVBase

/// Reads a Jepsen history incrementally. The input is a sequence of EDN maps, optionally enclosed
/// in a vector. The reader retains the parsed operations and buffers only the current form.
struct EDNHistoryReader: FormatReader {
  private struct Position {
    var line = 1
    var column = 1

    mutating func advance(over byte: UInt8) {
      let isLineEnd = byte == UInt8(ascii: "\n")
      column = isLineEnd ? 1 : column + 1
      if isLineEnd { line += 1 }
    }
  }

  private let limits: ReadingLimits
  private var pairing: EventReader
  private var position = Position()
  private var form = EDNFormBuffer()
  /// The position of the first byte of `form`.
  private var start = Position()
  private var isInComment = false
  private var opening: (closing: UInt8, line: Int)?
  private var isClosed = false
  /// For tests, which check that no byte is parsed twice.
  private(set) var parsedBytes = 0

  init(_ options: ReadingOptions) {
    limits = options.limits
    pairing = EventReader(options)
  }

  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) {
    for byte in chunk {
      if !form.bytes.isEmpty, !form.append(byte) { try parseForm() }
      if form.bytes.isEmpty { try readBetweenForms(byte) }
      guard form.bytes.count <= limits.operationBytes else {
        throw HistoryProblem(
          line: start.line,
          text: "an EDN form is longer than \(limits.operationBytes) bytes, or lacks a closing"
            + " bracket or quote")
      }
      position.advance(over: byte)
    }
  }

  mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    try parseForm()
    if let opening, !isClosed {
      throw problem(
        "unexpected end of history: the bracket opened on line \(opening.line) is not closed")
    }
    return pairing.finish(.edn, layout: "EDN")
  }

  /// Skips whitespace, comments and the brackets that enclose the whole history, or starts a form.
  private mutating func readBetweenForms(_ byte: UInt8) throws(HistoryProblem) {
    if isInComment || byte == UInt8(ascii: ";") {
      isInComment = !byte.isLineBreak
      return
    }
    if EDNParser.isSpace(byte) { return }
    // A discarded form may follow the history.
    if isClosed, byte != UInt8(ascii: "#") { throw problem(Self.trailingData) }
    let mayOpen = opening == nil && pairing.events == 0
    switch byte {
    case opening?.closing: isClosed = true
    case UInt8(ascii: "[") where mayOpen: opening = (UInt8(ascii: "]"), position.line)
    case UInt8(ascii: "(") where mayOpen: opening = (UInt8(ascii: ")"), position.line)
    default:
      start = position
      _ = form.append(byte)
    }
  }

  private static let trailingData = "unexpected data after the end of the history"

  private mutating func parseForm() throws(HistoryProblem) {
    parsedBytes += form.bytes.count
    do throws(ByteProblem) {
      var parser = EDNParser(form.bytes, maximumDepth: limits.depth)
      while try parser.peekPastDiscarded() != nil {
        guard !isClosed else { throw ByteProblem(at: 0, text: Self.trailingData) }
        try read(try parser.form())
      }
    } catch {
      var place = start
      for byte in form.bytes.prefix(error.at) { place.advance(over: byte) }
      // A missing bracket or quote is noticed far from its cause.
      let origin = place.line == start.line ? "" : " (the form starts on line \(start.line))"
      throw HistoryProblem(line: place.line, column: place.column, text: error.text + origin)
    }
    form.removeAll()
  }

  private mutating func read(_ event: EDNForm) throws(ByteProblem) {
    guard case .map(let pairs) = event.untagged else {
      throw ByteProblem(at: 0, text: "expected an operation map, found \(event.text)")
    }
    do throws(EDNPairing.Problem) {
      try pairing.add(pairs, line: start.line)
    } catch {
      throw ByteProblem(at: 0, text: error.text)
    }
  }

  private func problem(_ text: String) -> HistoryProblem {
    HistoryProblem(line: position.line, column: position.column, text: text)
  }
}
