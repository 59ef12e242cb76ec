package import KVBase

/// A JSON value with its line number, so that errors can point to the right line.
package struct LocatedJSON: JSONTree {
  package struct Member {
    var name: String
    var line: Int
    var value: LocatedJSON
  }

  /// The line on which the value starts, counted from 1.
  var line: Int
  var value: JSONNode<LocatedJSON>

  /// Maximum nesting depth of arrays and objects.
  private static let maximumDepth = 16

  package init(parsing bytes: [UInt8]) throws(SagaProblem) {
    var cursor = JSONCursor(bytes, from: 0, to: bytes.count, maximumDepth: Self.maximumDepth)
    do throws(JSONError) {
      self = try cursor.tree()
      try cursor.finish("the end of the text")
    } catch {
      throw SagaProblem(line: cursor.line, path: "", text: "invalid JSON: \(error.text)")
    }
  }

  package init(_ node: JSONNode<LocatedJSON>, at _: Int, line: Int) {
    self.line = line
    value = node
  }

  package static func member(_ name: String, line: Int, _ value: LocatedJSON) -> Member {
    Member(name: name, line: line, value: value)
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
