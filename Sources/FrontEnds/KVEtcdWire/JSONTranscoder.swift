package import KVBase
internal import KVCommand
internal import KVWire

/// Converts between protobuf and the JSON of etcd's gateway, without an intermediate tree.
package struct JSONTranscoder: Sendable {
  /// Each level of a transaction takes two objects and an array. One more level fits, so that the
  /// first excess gets the same error as in gRPC.
  private static var maximumDepth: Int { 3 * (HistoryLimits.depth + 2) }

  private let schema: Schema

  package init(_ schema: Schema) { self.schema = schema }

  // MARK: Requests

  /// Converts a sequence of at most `limit` objects. It ignores unknown members, as etcd does.
  package func messages(from json: [UInt8], limit: Int) throws(EtcdError) -> [Bytes] {
    var cursor = JSONCursor(json, from: 0, to: json.count, maximumDepth: Self.maximumDepth)
    var messages: [Bytes] = []
    do throws(JSONError) {
      while messages.count < limit, cursor.peek() != nil {
        var writer = ProtoWriter()
        try read(schema, &cursor, into: &writer)
        messages.append(Bytes(writer.bytes))
      }
      try cursor.finish("the end of the body")
    } catch {
      throw EtcdError(.invalidArgument, "malformed request: \(error)")
    }
    return messages
  }

  private func read(_ message: Schema, _ cursor: inout JSONCursor, into writer: inout ProtoWriter)
    throws(JSONError)
  {
    try cursor.object { (cursor) throws(JSONError) in
      let name = try cursor.name()
      let field = message.fields.first { $0.name == name || $0.camelCaseName == name }
      guard let field, cursor.peek() != UInt8(ascii: "n") else { return try cursor.skipValue() }
      try read(field.kind, of: field, &cursor, into: &writer)
    }
  }

  private func read(
    _ kind: Schema.Kind, of field: Schema.Field, _ cursor: inout JSONCursor,
    into writer: inout ProtoWriter
  ) throws(JSONError) {
    let number = field.number
    let first = cursor.peek()
    let start = cursor.at
    func valid<Value>(_ value: Value?) throws(JSONError) -> Value {
      guard let value else { throw JSONError(at: start, text: "invalid value of '\(field.name)'") }
      return value
    }
    func scalar() throws(JSONError) -> String {
      guard cursor.isAtNumber() else { return try cursor.string("a number or a string") }
      let digits = try cursor.number().bytes
      return String(decoding: cursor.bytes[digits], as: UTF8.self)
    }
    switch kind {
    case .signed: writer.write(number, UInt64(bitPattern: try valid(Int64(scalar()))))
    case .unsigned: writer.write(number, try valid(UInt64(scalar())))
    case .named(let names):
      let text = try scalar()
      writer.write(number, try valid(names.firstIndex(of: text).map { UInt64($0) } ?? UInt64(text)))
    case .flag:
      let isTrue = first == UInt8(ascii: "t")
      try cursor.word(valid(isTrue ? "true" : first == UInt8(ascii: "f") ? "false" : nil))
      writer.append(number, isTrue)
    case .text: writer.append(number, Bytes(try cursor.string("a string")))
    case .bytes: writer.append(number, Bytes(try valid(Self.bytes(cursor.string("a string")))))
    case .message(let nested):
      try writer.message(number) { (writer) throws(JSONError) in
        try read(nested, &cursor, into: &writer)
      }
    case .outermost: try read(.message(schema), of: field, &cursor, into: &writer)
    case .numbered(_, let inner): try read(inner, of: field, &cursor, into: &writer)
    case .list(let element):
      try cursor.array { (cursor) throws(JSONError) in
        try read(element, of: field, &cursor, into: &writer)
      }
    }
  }

  /// Protobuf's JSON allows both alphabets of base64, with or without padding.
  private static func bytes(_ base64: String) -> [UInt8]? {
    if let bytes = Encodings.bytes(base64: base64) { return bytes }
    var symbols = base64.utf8.map { (symbol) -> UInt8 in
      if symbol == UInt8(ascii: "-") { return UInt8(ascii: "+") }
      return symbol == UInt8(ascii: "_") ? UInt8(ascii: "/") : symbol
    }
    while symbols.count % 4 != 0 { symbols.append(UInt8(ascii: "=")) }
    return Encodings.bytes(base64: String(decoding: symbols, as: UTF8.self))
  }

  // MARK: Responses

  /// Converts a message that this node has written. The elements of each list must be adjacent.
  package func write(_ message: Bytes, into json: inout [UInt8]) {
    write(message, as: schema, into: &json)
  }

  /// Returns the JSON of a field with this content and name, if necessary by calling `encode`.
  package typealias Cache = (_ content: Bytes, _ name: String, _ encode: () -> [UInt8]) -> [UInt8]

  /// Writes a response, and takes the JSON of the messages that follow its header from `cache`.
  package func write(_ response: Bytes, into json: inout [UInt8], cache: @escaping Cache) {
    write(response, as: schema, into: &json, cache: cache)
  }

  private func write(
    _ message: Bytes, as type: Schema, into json: inout [UInt8], cache: Cache? = nil
  ) {
    var reader = ProtoReader(message)
    var previous = 0
    var isInList = false
    json += "{".utf8
    while let (number, value) = try? reader.next() {
      guard let field = type.fields.first(where: { $0.number == number }) else { continue }
      let continuesList = isInList && number == previous
      if previous != 0 { json += (isInList && !continuesList ? "]," : ",").utf8 }
      var kind = field.kind
      previous = number
      isInList = false
      if case .list(let element) = kind {
        kind = element
        isInList = true
      }
      if !continuesList {
        JSON.text(field.name).write(into: &json)
        json += (isInList ? ":[" : ":").utf8
      }
      switch (kind, value) {
      case (.message(let nested), .bytes(let range)):
        guard let cache, number > 1 else {
          write(message[range], as: nested, into: &json)
          break
        }
        json += cache(message[range], field.name) {
          var encoded = [UInt8]()
          write(message[range], as: nested, into: &encoded)
          return encoded
        }
      case (.outermost, .bytes(let range)): write(message[range], into: &json)
      default: Self.scalar(kind, value, in: message).write(into: &json)
      }
    }
    json += (isInList ? "]}" : "}").utf8
  }

  private static func scalar(_ kind: Schema.Kind, _ value: ProtoReader.Value, in message: Bytes)
    -> JSON
  {
    switch (kind, value) {
    case (.text, .bytes(let range)): .text(message[range].string)
    case (_, .bytes(let range)): .text(Encodings.base64(message[range].array))
    case (.flag, .integer(let integer)): .bool(integer != 0)
    case (.named(let names), .integer(let at)) where at < names.count: .text(names[Int(at)])
    case (.signed, .integer(let integer)): .text(String(Int64(bitPattern: integer)))
    case (_, .integer(let integer)): .text(String(integer))
    case (_, .skipped): .null
    }
  }
}
