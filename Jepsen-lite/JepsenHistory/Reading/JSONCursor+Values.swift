package import KVBase

extension JSONCursor {
  /// Parses a JSON value as a history value. Returns `nil` for `null`.
  mutating func value() throws(JSONError) -> HistoryValue? {
    guard peek() == UInt8(ascii: "n") else { return try tree() as HistoryValue }
    try word("null")
    return nil
  }
}

extension HistoryValue: JSONTree {
  package init(_ node: JSONNode<HistoryValue>, at offset: Int, line _: Int) throws(JSONError) {
    switch node {
    case .null: throw JSONError(at: offset, text: "null is not allowed in a list or a map")
    case .bool(let flag): self = .text(String(flag))
    case .integer(let number): self = .integer(number)
    case .text(let text): self = .text(text)
    case .array(let elements): self = .list(elements)
    case .object(let fields):
      guard let sorted = Self.sorted(fields) else {
        throw JSONError(at: offset, text: "duplicate field in a map")
      }
      self = .map(sorted)
    case .otherNumber(let text):
      throw JSONError(
        at: offset,
        text: text.contains { ".eE".contains($0) }
          ? "expected an integer, found a number with a fraction or exponent"
          : "a number does not fit in 64 bits")
    }
  }

  package static func member(_ name: String, line _: Int, _ value: HistoryValue) -> Field {
    Field(name, value)
  }

  /// Sorts `fields` by name. Returns `nil` if a name occurs twice.
  static func sorted(_ fields: [Field]) -> [Field]? {
    let sorted = fields.sorted { ExactText($0.name) < ExactText($1.name) }
    for (first, second) in zip(sorted, sorted.dropFirst())
    where first.name.hasSameBytes(as: second.name) {
      return nil
    }
    return sorted
  }
}
