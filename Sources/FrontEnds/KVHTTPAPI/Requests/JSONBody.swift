internal import KVBase

/// Checks the syntax and the size of a JSON body in linear time, before a tree is built from it.
enum JSONBody {
  static func check(_ body: [UInt8]) throws(Problem) {
    // The cursor's depth does not count the outermost level.
    var cursor = JSONCursor(body, from: 0, to: body.count, maximumDepth: APILimits.jsonDepth - 1)
    let limit = APILimits.jsonElements
    var elements = 0
    do {
      try skip(&cursor, &elements, limit)
      try cursor.finish("the end of the body")
    } catch {
      guard elements > limit else { throw Problem(.malformedRequest, "invalid JSON: \(error)") }
      throw Problem(
        .tooLarge, "too many JSON elements: a body can have \(limit); split the request")
    }
  }

  static func tree(_ body: [UInt8]) throws -> JSON {
    try check(body)
    do {
      return try JSON(parsing: body)
    } catch {
      throw Problem(.malformedRequest, "invalid JSON: \(error)")
    }
  }

  /// Returns the members of an object that has no other fields than `names`.
  static func fields(_ json: JSON, _ names: [String]) throws(Problem) -> [String: JSON] {
    let expected = "expected an object with the fields \(names.joined(separator: ", "))"
    guard case .object(let members) = json else { throw .invalid(expected) }
    var fields: [String: JSON] = [:]
    for member in members {
      guard names.contains(member.name),
        fields.updateValue(member.value, forKey: member.name) == nil
      else { throw .invalid("unknown or repeated field '\(member.name)': \(expected)") }
    }
    return fields
  }

  /// Reads an item of the array `list`: a string, or an object with the field `name`.
  static func bytes(_ item: JSON, named name: String, in list: String) throws(Problem) -> Bytes {
    if case .text(let text) = item { return Bytes(text) }
    let fields: [String: JSON] = try Self.fields(item, [name, "\(name)_base64"])
    switch (fields[name], fields["\(name)_base64"] ?? .bool(false)) {
    case (.text(let text)?, .bool(false)): return Bytes(text)
    case (.text(let text)?, .bool(true)):
      if let bytes: [UInt8] = Encodings.bytes(base64: text) { return Bytes(bytes) }
    default: break
    }
    throw .invalid("\(list): expected a string, or a \(name) in base64 with \(name)_base64")
  }

  private static func skip(
    _ cursor: inout JSONCursor, _ elements: inout Int, _ limit: Int
  ) throws(JSONError) {
    elements += 1
    guard elements <= limit else { throw JSONError(at: nil, text: "too many elements") }
    switch cursor.peek() {
    case UInt8(ascii: "["):
      try cursor.array { (cursor) throws(JSONError) in try skip(&cursor, &elements, limit) }
    case UInt8(ascii: "{"):
      try cursor.object { (cursor) throws(JSONError) in
        _ = try cursor.name()
        elements += 1
        try skip(&cursor, &elements, limit)
      }
    default: try cursor.skipValue()
    }
  }
}
