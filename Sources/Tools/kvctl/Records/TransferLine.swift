internal import KVBase
internal import KVCommandLine

/// Lines of an import that have the key of the line before: so `export` writes siblings.
struct ImportedSiblings: Hashable, Sendable {
  private(set) var count = 0
  private var last: Bytes?

  mutating func add(_ key: Bytes) {
    if key == last { count += 1 }
    last = key
  }

  /// Where the keyspace keeps none.
  func sentence(in keyspace: String) -> String {
    "\(Measure.grouped(count)) line\(count == 1 ? " has" : "s have") the key of the line before:"
      + " '\(keyspace)' keeps no siblings, so one value of each such key has stayed"
  }
}

/// A record as `export` writes it and `import` reads it: a JSON object with `key` and `value`, and
/// `key_base64` or `value_base64` is true where that text is base64; and `expires_at_ms` where the
/// value has a time to live: when that ends, in milliseconds since 1970, as Redis' RESTORE takes it
/// with ABSTTL.
struct TransferLine: Hashable, Sendable {
  var key: Bytes
  var value: Bytes
  /// `nil`: it stays until it is deleted.
  var expiry: Expiry?

  static let expiryName = "expires_at_ms"

  init(_ record: ShownRecord) {
    key = record.key
    value = record.value
    expiry = record.expiry
  }

  func json(_ context: Context) -> JSON {
    var members = context.members("key", key) + context.members("value", value)
    if let expiry { members.append(.init(Self.expiryName, .unsigned(expiry.milliseconds))) }
    return .object(members)
  }

  init(parsing line: [UInt8]) throws(UsageError) {
    let json: JSON
    do throws(JSONError) { json = try JSON(parsing: line) } catch {
      let place = error.offset.map { "column \($0 + 1): " } ?? ""
      throw UsageError("not a JSON object (\(place)\(error.text))")
    }
    key = try Self.bytes("key", json)
    value = try Self.bytes("value", json)
    expiry = try Self.expiry(json)
  }

  private static func bytes(_ name: String, _ json: JSON) throws(UsageError) -> Bytes {
    guard case .text(let text) = json[name] else {
      throw UsageError("there is no text \"\(name)\" in it")
    }
    let isBase64 = json["\(name)_base64"] == .bool(true) || json["base64"] == .bool(true)
    guard isBase64 else { return Bytes(text) }
    guard let bytes = Encodings.bytes(base64: text) else {
      throw UsageError("its \"\(name)\" is not base64")
    }
    return Bytes(bytes)
  }

  private static func expiry(_ json: JSON) throws(UsageError) -> Expiry? {
    switch json[expiryName] {
    case nil, .null: return nil
    case .integer(let milliseconds) where milliseconds > 0:
      return Expiry(milliseconds: UInt64(milliseconds))
    case .unsigned(let milliseconds) where milliseconds > 0:
      return Expiry(milliseconds: milliseconds)
    default:
      throw UsageError("its \"\(expiryName)\" is not a time in milliseconds since 1970")
    }
  }
}
