/// A JSON value that is serialized on one line. Objects keep the order of their members. All JSON
/// output of the project uses this type to escape strings.
package enum JSON: Hashable, Sendable {
  case null
  case bool(Bool)
  case integer(Int64)
  case unsigned(UInt64)
  case number(Double)
  case text(String)
  case array([JSON])
  case object([Member])
  /// Text that is valid JSON already, and whose numbers must keep all their digits.
  case encoded(String)

  package struct Member: Hashable, Sendable {
    package var name: String
    package var value: JSON
    package init(_ name: String, _ value: JSON) {
      self.name = name
      self.value = value
    }
  }

  package static func object(_ members: KeyValuePairs<String, JSON>) -> JSON {
    .object(members.map { Member($0.key, $0.value) })
  }

  /// Returns the fields that represent `bytes` under `name`. Bytes that are not text are encoded in
  /// base64, and a second field such as `key_base64` is set to `true`.
  package static func members(_ name: String, _ bytes: Bytes) -> [Member] {
    if let text = bytes.text { return [Member(name, .text(text))] }
    return [
      Member(name, .text(Encodings.base64(bytes.array))), Member("\(name)_base64", .bool(true)),
    ]
  }

  package subscript(name: String) -> JSON? {
    guard case .object(let members) = self else { return nil }
    return members.first { $0.name == name }?.value
  }

  package var line: String {
    var out: [UInt8] = []
    write(into: &out)
    return String(decoding: out, as: UTF8.self)
  }

  package func write(into out: inout [UInt8]) {
    switch self {
    case .null: out += "null".utf8
    case .bool(let value): out += (value ? "true" : "false").utf8
    case .integer(let value): out += String(value).utf8
    case .unsigned(let value): out += String(value).utf8
    case .number(let value): out += (value.isFinite ? String(value) : "null").utf8
    case .text(let text): Self.write(text, into: &out)
    case .encoded(let text): out += text.utf8
    case .array(let values):
      out.append(UInt8(ascii: "["))
      for (index, value) in values.enumerated() {
        if index > 0 { out.append(UInt8(ascii: ",")) }
        value.write(into: &out)
      }
      out.append(UInt8(ascii: "]"))
    case .object(let members):
      out.append(UInt8(ascii: "{"))
      for (index, member) in members.enumerated() {
        if index > 0 { out.append(UInt8(ascii: ",")) }
        Self.write(member.name, into: &out)
        out.append(UInt8(ascii: ":"))
        member.value.write(into: &out)
      }
      out.append(UInt8(ascii: "}"))
    }
  }

  // MARK: Strings

  /// Returns `text` as an escaped and quoted JSON string.
  package static func quoted(_ text: String) -> String {
    if !text.utf8.contains(where: mustEscape) { return "\"" + text + "\"" }
    var out: [UInt8] = []
    write(text, into: &out)
    return String(decoding: out, as: UTF8.self)
  }

  private static func mustEscape(_ byte: UInt8) -> Bool {
    byte < 32 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") || byte == 127
  }

  private static func write(_ text: String, into out: inout [UInt8]) {
    out.append(UInt8(ascii: "\""))
    defer { out.append(UInt8(ascii: "\"")) }
    let bytes: Span<UInt8> = text.utf8.span
    // Without branches, the compiler checks many bytes at once.
    var special: UInt8 = 0
    for at in bytes.indices {
      let byte: UInt8 = bytes[at]
      special |= (byte == UInt8(ascii: "\"") ? 1 : 0) | (byte == UInt8(ascii: "\\") ? 1 : 0)
      special |= (byte < 32 ? 1 : 0) | (byte == 127 ? 1 : 0)
    }
    guard special > 0 else { return out.append(contentsOf: text.utf8) }
    var escapes: Int = 0
    for at in bytes.indices where mustEscape(bytes[at]) { escapes += 1 }
    out.append(addingCapacity: bytes.count + 5 * escapes) { room in
      for at in bytes.indices {
        if mustEscape(bytes[at]) { escape(bytes[at], into: &room) } else { room.append(bytes[at]) }
      }
    }
  }

  /// Appends up to six bytes.
  private static func escape(_ byte: UInt8, into room: inout OutputSpan<UInt8>) {
    room.append(UInt8(ascii: "\\"))
    switch byte {
    case UInt8(ascii: "\""), UInt8(ascii: "\\"): room.append(byte)
    case UInt8(ascii: "\n"): room.append(UInt8(ascii: "n"))
    case UInt8(ascii: "\r"): room.append(UInt8(ascii: "r"))
    case UInt8(ascii: "\t"): room.append(UInt8(ascii: "t"))
    default:
      room.append(UInt8(ascii: "u"))
      room.append(repeating: UInt8(ascii: "0"), count: 2)
      room.append(UInt8(ascii: "0") + byte >> 4)
      room.append(byte & 15 + (byte & 15 < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10))
    }
  }
}

extension JSON: JSONTree {
  /// Maximum nesting of arrays and objects, not counting the outermost. Deeper input is rejected.
  private static let maximumDepth = 64

  /// Parses `text` as a single JSON value.
  package init(parsing text: some Sequence<UInt8>) throws(JSONError) {
    let bytes = Array(text)
    var cursor = JSONCursor(bytes, from: 0, to: bytes.count, maximumDepth: Self.maximumDepth)
    self = try Self.read(&cursor)
    try cursor.finish("the end of the text")
  }

  /// Reads the next value. Other modules call this instead of compiling `tree()` again.
  package static func read(_ cursor: inout JSONCursor) throws(JSONError) -> JSON {
    try cursor.tree()
  }

  package init(_ node: JSONNode<JSON>, at offset: Int, line _: Int) throws(JSONError) {
    switch node {
    case .null: self = .null
    case .bool(let flag): self = .bool(flag)
    case .integer(let number): self = .integer(number)
    case .text(let text): self = .text(text)
    case .array(let values): self = .array(values)
    case .object(let members): self = .object(members)
    case .otherNumber(let text):
      guard let number = Double(text), number.isFinite else {
        throw JSONError(at: offset, text: "number is too large")
      }
      self = UInt64(text).map(JSON.unsigned) ?? .number(number)
    }
  }

  package static func member(_ name: String, line _: Int, _ value: JSON) -> Member {
    Member(name, value)
  }
}
