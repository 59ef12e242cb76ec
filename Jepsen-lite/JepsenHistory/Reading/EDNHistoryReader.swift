/// Reads a Jepsen history incrementally. The input is a sequence of EDN maps, optionally enclosed
/// in a vector. The reader retains the parsed operations and buffers only the bytes of an
/// incomplete map or comment.
struct EDNHistoryReader: FormatReader {
  private let options: ReadingOptions
  private var pairing: EventReader
  private var remaining: [UInt8] = []
  /// Line and column in the input at which `remaining` starts.
  private var line = 1
  private var column = 1
  private var opening: (closing: UInt8, line: Int)?
  private var isClosed = false

  init(_ options: ReadingOptions) {
    self.options = options
    pairing = EventReader(options)
  }

  mutating func feed(_ chunk: [UInt8]) throws(HistoryProblem) {
    remaining.append(contentsOf: chunk)
    try advance(isLast: false)
    guard remaining.count <= options.limits.operationBytes else {
      throw HistoryProblem(
        line: line, text: "an EDN form is longer than \(options.limits.operationBytes) bytes")
    }
  }

  mutating func finish() throws(HistoryProblem) -> RecordedHistory {
    try advance(isLast: true)
    if let opening, !isClosed {
      throw HistoryProblem(
        line: line, column: column,
        text: "unexpected end of history: the bracket opened on line \(opening.line) is not closed")
    }
    return pairing.finish(.edn, layout: "EDN")
  }

  private mutating func advance(isLast: Bool) throws(HistoryProblem) {
    var cursor = EDNCursor(
      remaining, from: 0, maximumDepth: options.limits.depth, isLast: isLast)
    remaining = []
    var walked = 0
    /// Offset of the first byte that has not been consumed.
    var kept = 0
    do throws(ByteProblem) {
      while let byte = try cursor.peekPastDiscarded() {
        kept = cursor.at
        advanceLocation(cursor.bytes, &walked, to: kept)
        if !(try skipBracket(byte, at: kept)) {
          try read(try cursor.form(), at: kept)
        } else {
          cursor.at += 1
        }
        kept = cursor.at
      }
      kept = cursor.at
    } catch {
      if !error.isIncomplete {
        advanceLocation(cursor.bytes, &walked, to: error.at)
        throw HistoryProblem(line: line, column: column, text: error.text)
      }
    }
    advanceLocation(cursor.bytes, &walked, to: kept)
    remaining = kept == 0 ? cursor.bytes : Array(cursor.bytes[kept...])
  }

  /// Handles the optional brackets that enclose the whole history. Returns true if `byte` is one of
  /// them.
  private mutating func skipBracket(_ byte: UInt8, at position: Int) throws(ByteProblem) -> Bool {
    if isClosed {
      throw ByteProblem(at: position, text: "unexpected data after the end of the history")
    }
    if let opening, byte == opening.closing {
      isClosed = true
      return true
    }
    guard opening == nil, pairing.events == 0 else { return false }
    switch byte {
    case UInt8(ascii: "["): opening = (UInt8(ascii: "]"), line)
    case UInt8(ascii: "("): opening = (UInt8(ascii: ")"), line)
    default: return false
    }
    return true
  }

  private mutating func read(_ form: EDNForm, at start: Int) throws(ByteProblem) {
    guard case .map(let pairs) = form.untagged else {
      throw ByteProblem(at: start, text: "expected an operation map, found \(form.text)")
    }
    do throws(EDNPairing.Problem) {
      try pairing.add(pairs, line: line)
    } catch {
      throw ByteProblem(at: start, text: error.text)
    }
  }

  /// Advances `line` and `column` over the bytes from `walked` up to `position`.
  private mutating func advanceLocation(_ bytes: [UInt8], _ walked: inout Int, to position: Int) {
    while walked < min(position, bytes.count) {
      if bytes[walked] == UInt8(ascii: "\n") {
        line += 1
        column = 1
      } else {
        column += 1
      }
      walked += 1
    }
  }
}
