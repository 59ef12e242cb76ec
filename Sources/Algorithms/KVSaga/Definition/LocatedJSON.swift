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
    /// A number that is not a 64-bit integer.
    case otherNumber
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
    do throws(JSONError) {
      self = try Self.read(&cursor)
      try cursor.finish("the end of the definition")
    } catch {
      let line = Self.line(of: min(error.offset ?? 0, bytes.count), in: bytes)
      throw SagaProblem(line: line, path: "", text: "invalid JSON: \(error.text)")
    }
  }

  private init(_ line: Int, _ value: Value) {
    self.line = line
    self.value = value
  }

  private static func line(of offset: Int, in bytes: [UInt8]) -> Int {
    bytes[..<offset].reduce(1) { $0 + ($1 == UInt8(ascii: "\n") ? 1 : 0) }
  }

  private static func read(_ cursor: inout JSONCursor) throws(JSONError) -> LocatedJSON {
    let first = cursor.peek()
    let line = line(of: cursor.at, in: cursor.bytes)
    switch first {
    case UInt8(ascii: "{"):
      var members: [Member] = []
      try cursor.object { (cursor) throws(JSONError) in
        _ = cursor.peek()
        let line = Self.line(of: cursor.at, in: cursor.bytes)
        let name = try cursor.name()
        members.append(Member(name: name, line: line, value: try read(&cursor)))
      }
      return LocatedJSON(line, .object(members))
    case UInt8(ascii: "["):
      var values: [LocatedJSON] = []
      try cursor.array { (cursor) throws(JSONError) in values.append(try read(&cursor)) }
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
      return LocatedJSON(
        line, isWhole ? Int64(text).map(Value.integer) ?? .otherNumber : .otherNumber)
    default: throw cursor.unexpected("a JSON value")
    }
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
