internal import KVBase

/// A JSON value with its line number, so that errors can point to the right line.
package struct LocatedJSON {
  enum Value {
    case null
    case bool(Bool)
    case integer(Int64)
    case text(String)
    case array([LocatedJSON])
    case object([Member])
    /// A number that is not a 64-bit integer, as it was written.
    case otherNumber(String)
  }

  struct Member {
    var name: String
    var line: Int
    var value: LocatedJSON
  }

  /// The line on which the value starts, counted from 1.
  var line: Int
  var value: Value

  /// Maximum nesting depth of arrays and objects.
  private static let maximumDepth = 16

  package init(parsing bytes: [UInt8]) throws(SagaProblem) {
    var cursor = JSONCursor(bytes, from: 0, to: bytes.count, maximumDepth: Self.maximumDepth)
    var lines = LineCounter()
    do throws(JSONError) {
      self = try Self.read(&cursor, &lines)
      try cursor.finish("the end of the text")
    } catch {
      let line = lines.line(of: min(error.offset ?? 0, bytes.count), in: bytes)
      throw SagaProblem(line: line, path: "", text: "invalid JSON: \(error.text)")
    }
  }

  private init(_ line: Int, _ value: Value) {
    self.line = line
    self.value = value
  }

  /// Continues from the previous offset, so that a whole document takes linear time.
  private struct LineCounter {
    private var counted = 0
    private var current = 1

    mutating func line(of offset: Int, in bytes: [UInt8]) -> Int {
      if offset < counted { self = LineCounter() }
      current += bytes[counted..<offset].count { $0 == UInt8(ascii: "\n") }
      counted = offset
      return current
    }
  }

  private static func read(_ cursor: inout JSONCursor, _ lines: inout LineCounter) throws(JSONError)
    -> LocatedJSON
  {
    let first = cursor.peek()
    let line = lines.line(of: cursor.at, in: cursor.bytes)
    switch first {
    case UInt8(ascii: "{"):
      var members: [Member] = []
      try cursor.object { (cursor) throws(JSONError) in
        _ = cursor.peek()
        let line = lines.line(of: cursor.at, in: cursor.bytes)
        let name = try cursor.name()
        members.append(Member(name: name, line: line, value: try read(&cursor, &lines)))
      }
      return LocatedJSON(line, .object(members))
    case UInt8(ascii: "["):
      var values: [LocatedJSON] = []
      try cursor.array { (cursor) throws(JSONError) in values.append(try read(&cursor, &lines)) }
      return LocatedJSON(line, .array(values))
    case UInt8(ascii: "\""): return LocatedJSON(line, .text(try cursor.string("a string")))
    case UInt8(ascii: "t"):
      try cursor.word("true")
      return LocatedJSON(line, .bool(true))
    case UInt8(ascii: "f"):
      try cursor.word("false")
      return LocatedJSON(line, .bool(false))
    case UInt8(ascii: "n"):
      try cursor.word("null")
      return LocatedJSON(line, .null)
    case _ where cursor.isAtNumber():
      let (range, isWhole) = try cursor.number()
      let text = String(decoding: cursor.bytes[range], as: UTF8.self)
      let integer: Int64? = isWhole ? Int64(text) : nil
      return LocatedJSON(line, integer.map(Value.integer) ?? .otherNumber(text))
    default: throw cursor.unexpected("a JSON value")
    }
  }

  package subscript(name: String) -> LocatedJSON? {
    guard case .object(let members) = value else { return nil }
    return members.first { $0.name == name }?.value
  }

  /// The value without whitespace. Unlike `JSON`, it keeps all digits of a number.
  package var compact: String {
    switch value {
    case .null: return "null"
    case .bool(let flag): return String(flag)
    case .integer(let number): return String(number)
    case .otherNumber(let digits): return digits
    case .text(let text): return JSON.quoted(text)
    case .array(let values): return "[" + values.map(\.compact).joined(separator: ",") + "]"
    case .object(let members):
      let fields: [String] = members.map { JSON.quoted($0.name) + ":" + $0.value.compact }
      return "{" + fields.joined(separator: ",") + "}"
    }
  }

  /// Returns `bytes` as JSON text: as it is if it is valid JSON and `isJSON`, or else as a string.
  static func text(of bytes: Bytes, isJSON: Bool) -> String {
    (isJSON ? try? LocatedJSON(parsing: bytes.array).compact : nil) ?? JSON.quoted(bytes.string)
  }

  /// The type of the value, as named in error messages.
  var kind: String {
    switch value {
    case .null: "null"
    case .bool: "a boolean"
    case .integer: "a number"
    case .text: "a string"
    case .array: "an array"
    case .object: "an object"
    case .otherNumber: "a number that is not a 64-bit integer"
    }
  }
}
