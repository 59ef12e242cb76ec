internal import KVBase

/// Collects the bytes of one top-level EDN form, with its tags. It finds the end of the form by
/// counting brackets, so that `EDNParser` parses each form once, however the input is divided into
/// chunks. It leaves all errors to that parser.
struct EDNFormBuffer {
  private(set) var bytes: [UInt8] = []
  private var state = State.betweenElements
  private var depth = 0
  /// The number of top-level elements that have yet to end. A form discarded with `#_` counts as a
  /// form of its own, unless it is inside the prefix of another one, as in `#_ #_ a b`.
  private var missing = 1

  private enum State {
    case betweenElements, comment, afterHash, tag, token, afterBackslash, string, escape
  }

  /// Appends `byte`, or returns false if the form has ended before it.
  mutating func append(_ byte: UInt8) -> Bool {
    guard scan(byte) else { return false }
    bytes.append(byte)
    return true
  }

  mutating func removeAll() {
    bytes.removeAll(keepingCapacity: true)
    state = .betweenElements
    depth = 0
    missing = 1
  }

  private mutating func scan(_ byte: UInt8) -> Bool {
    switch state {
    case .betweenElements:
      guard missing > 0 else { return false }
      startElement(byte)
    case .comment:
      if byte.isLineBreak { state = .betweenElements }
    case .afterHash where byte == UInt8(ascii: "_"):
      if depth == 0, bytes.count > 1 { missing += 1 }
      state = .betweenElements
    case .afterHash:
      state = byte == UInt8(ascii: "#") ? .token : .tag
      return scan(byte)
    case .tag, .token:
      guard EDNParser.isDelimiter(byte) else { break }
      if state == .token { endElement() } else { state = .betweenElements }
      return scan(byte)
    case .afterBackslash: state = .token
    case .string:
      if byte == UInt8(ascii: "\\") { state = .escape }
      if byte == UInt8(ascii: "\"") { endElement() }
    case .escape: state = .string
    }
    return true
  }

  private mutating func startElement(_ byte: UInt8) {
    switch byte {
    case UInt8(ascii: "{"), UInt8(ascii: "["), UInt8(ascii: "("): depth += 1
    case UInt8(ascii: "}"), UInt8(ascii: "]"), UInt8(ascii: ")"):
      depth = max(depth - 1, 0)
      endElement()
    case UInt8(ascii: "\""): state = .string
    case UInt8(ascii: "\\"): state = .afterBackslash
    case UInt8(ascii: "#"): state = .afterHash
    case UInt8(ascii: ";"): state = .comment
    default: if !EDNParser.isSpace(byte) { state = .token }
    }
  }

  private mutating func endElement() {
    state = .betweenElements
    if depth == 0 { missing -= 1 }
  }
}
