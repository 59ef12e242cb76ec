internal import KVBase

/// A JSON Schema, as far as the API needs one.
struct Schema: Sendable {
  typealias Fields = KeyValuePairs<String, Schema>

  private var members: [JSON.Member]

  private init(_ members: KeyValuePairs<String, JSON>) {
    self.members = members.map { JSON.Member($0.key, $0.value) }
  }

  var json: JSON { .object(members) }

  /// Whether the schema is a `choice` that includes `name`.
  func offers(_ name: String) -> Bool {
    guard case .array(let names)? = json["enum"] else { return false }
    return names.contains(.text(name))
  }

  /// A stream uses it too, because tools disagree on whether its schema describes one event or all
  /// of its text.
  static let anything = Schema([:])
  static let string = Schema(["type": .text("string")])
  static let number = Schema(["type": .text("number")])
  static let boolean = Schema(["type": .text("boolean")])
  static let null = Schema(["type": .text("null")])
  static let key = string.with("minLength", .integer(1))
  static let keyspaceName = string.with("pattern", .text("^[A-Za-z0-9._-]{1,64}$"))
  static let duration = string.with("examples", .array([.text("500ms"), .text("2s")]))

  static func integer(_ range: ClosedRange<Int64>? = nil) -> Schema {
    let schema = Schema(["type": .text("integer"), "format": .text("int64")])
    guard let range else { return schema }
    return schema.with("minimum", .integer(range.lowerBound))
      .with("maximum", .integer(range.upperBound))
  }

  static func choice(_ names: [String]) -> Schema {
    string.with("enum", .array(names.map { .text($0) }))
  }

  /// Refers to one of `Components.schemas`.
  static func named(_ name: String) -> Schema {
    Schema(["$ref": .text("#/components/schemas/\(name)")])
  }

  static func either(_ schemas: [Schema]) -> Schema {
    Schema(["anyOf": .array(schemas.map(\.json))])
  }

  static func array(_ element: Schema, count: ClosedRange<Int>? = nil) -> Schema {
    let schema = Schema(["type": .text("array"), "items": element.json])
    guard let count else { return schema }
    return schema.with("minItems", .integer(Int64(count.lowerBound)))
      .with("maxItems", .integer(Int64(count.upperBound)))
  }

  static func dictionary(_ value: Schema) -> Schema {
    Schema(["type": .text("object"), "additionalProperties": value.json])
  }

  /// An object without further fields. Each of the fields in `binary` may be in base64, which
  /// another field then indicates.
  static func object(_ required: Fields, optional: Fields = [:], binary: [String] = []) -> Schema {
    let fields = (Array(required) + Array(optional)).map { JSON.Member($0.key, $0.value.json) }
    return Schema([
      "type": .text("object"), "required": .array(required.map { .text($0.key) }),
      "properties": .object(fields + binary.map { JSON.Member("\($0)_base64", boolean.json) }),
      "additionalProperties": .bool(false),
    ])
  }

  func described(_ text: String) -> Schema { with("description", .text(text)) }

  func with(_ keyword: String, _ value: JSON) -> Schema {
    var schema = self
    schema.members.append(JSON.Member(keyword, value))
    return schema
  }

  /// Restricts an object to a single field.
  var withOneField: Schema { with("minProperties", .integer(1)).with("maxProperties", .integer(1)) }
}
