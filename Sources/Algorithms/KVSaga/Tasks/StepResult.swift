package import KVBase

/// The result of a task or a signal. The client parses its JSON, so that no apply rule depends on a
/// parser.
package struct StepResult: Hashable, Sendable {
  package struct Field: Hashable, Sendable {
    package var name: Bytes
    /// The characters of a string, or the JSON text of any other value.
    package var text: Bytes
    var isString: Bool
  }

  /// Sorted by name, so that equal results have equal bytes.
  package private(set) var fields: [Field] = []

  package init() {}

  package init(_ strings: [String: String]) throws(SagaProblem) {
    try self.init(
      checking: strings.keys.sorted().map {
        Field(name: Bytes($0), text: Bytes(strings[$0] ?? ""), isString: true)
      })
  }

  /// Parses a JSON object. Text that has only whitespace is an empty result.
  package init(parsing bytes: [UInt8]) throws(SagaProblem) {
    guard bytes.contains(where: { !" \t\r\n".utf8.contains($0) }) else {
      self.init()
      return
    }
    // The margin is for whitespace and escapes.
    guard bytes.count <= Self.textBytes else { throw Self.tooLarge(bytes.count) }
    let json: LocatedJSON
    do throws(SagaProblem) {
      json = try LocatedJSON(parsing: bytes)
    } catch {
      throw Self.problem(error.text)
    }
    guard case .object(let members) = json.value else {
      throw Self.problem("expected a JSON object, found \(json.kind)")
    }
    try self.init(
      checking: members.map {
        guard case .text(let text) = $0.value.value else {
          return Field(name: Bytes($0.name), text: Bytes($0.value.compact), isString: false)
        }
        return Field(name: Bytes($0.name), text: Bytes(text), isString: true)
      })
  }

  /// Maximum size of the text that `init(parsing:)` accepts.
  package static var textBytes: Int { 8 * Limits.taskDataBytes }

  private init(checking unsorted: [Field]) throws(SagaProblem) {
    fields = unsorted.sorted { $0.name < $1.name }
    if let (field, _) = zip(fields, fields.dropFirst()).first(where: { $0.name == $1.name }) {
      throw Self.problem("duplicate field '\(field.name.string)'")
    }
    let size: Int = json.utf8.count
    guard size <= Limits.taskDataBytes else { throw Self.tooLarge(size) }
  }

  private static func problem(_ text: String) -> SagaProblem {
    SagaProblem(line: 1, path: "", text: "invalid result: \(text)")
  }

  private static func tooLarge(_ size: Int) -> SagaProblem {
    problem("it has \(size) bytes, and the limit is \(Limits.taskDataBytes)")
  }

  /// Returns `nil` if the field is missing or null.
  subscript(name: Bytes) -> Bytes? {
    fields.first { $0.name == name && ($0.isString || $0.text != "null") }?.text
  }

  package var strings: [String: String] {
    Dictionary(fields.map { ($0.name.string, $0.text.string) }) { first, _ in first }
  }

  /// A JSON object. A client can mark any text as JSON, so invalid text becomes a string.
  package var json: String {
    let members: [String] = fields.map {
      JSON.quoted($0.name.string) + ":" + LocatedJSON.text(of: $0.text, isJSON: !$0.isString)
    }
    return "{" + members.joined(separator: ",") + "}"
  }

  /// Encoding: for each field, its name, u8 `isString` and its text (short strings).
  package var encoded: Bytes {
    var writer = ByteWriter()
    for field in fields {
      writer.append(short: field.name)
      writer.append(field.isString)
      writer.append(short: field.text)
    }
    return writer.take()
  }

  /// A field's encoding is at most a quarter longer than its JSON text.
  static var encodedBytes: Int { Limits.taskDataBytes / 4 * 5 }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    while !reader.isAtEnd {
      let name: Bytes = try reader.readShort(limit: Limits.taskDataBytes, what: "field name")
      let isString: Bool = try reader.readBool()
      let text: Bytes = try reader.readShort(limit: Limits.taskDataBytes, what: "field")
      fields.append(Field(name: name, text: text, isString: isString))
    }
  }
}
