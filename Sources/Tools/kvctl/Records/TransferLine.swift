internal import KVBase
internal import KVCommandLine

/// Detects siblings (several values of one key) in an import. `export` writes siblings on
/// consecutive lines, so this type counts the lines that repeat the previous line's key.
struct ImportedSiblings: Hashable, Sendable {
  private(set) var count = 0
  private var last: Bytes?

  mutating func add(_ key: Bytes) {
    if key == last { count += 1 }
    last = key
  }

  /// Returns the warning to print if the target keyspace does not keep siblings.
  func warning(in keyspace: String) -> String {
    "duplicate keys: \(Measure.grouped(count)) line\(count == 1 ? " repeats" : "s repeat") the"
      + " previous line's key; keyspace '\(keyspace)' does not keep siblings, so only one value per"
      + " key was kept"
  }
}

/// One record in the format that `export` writes and `import` reads: a JSON object with `key` and
/// `value`.
///
/// `key_base64` or `value_base64` is `true` if that field is base64. A value with a time to live
/// also has `expires_at_ms`, an absolute time in milliseconds since 1970, like Redis's RESTORE with
/// ABSTTL.
struct TransferLine: Hashable, Sendable {
  var key: Bytes
  var value: Bytes
  /// The expiry time, or `nil` if the value has no time to live.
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
      throw UsageError("invalid JSON (\(place)\(error.text))")
    }
    key = try Self.bytes("key", json)
    value = try Self.bytes("value", json)
    expiry = try Self.expiry(json)
  }

  private static func bytes(_ name: String, _ json: JSON) throws(UsageError) -> Bytes {
    guard case .text(let text) = json[name] else {
      throw UsageError("the field \"\(name)\" is missing or is not a string")
    }
    let isBase64 = json["\(name)_base64"] == .bool(true) || json["base64"] == .bool(true)
    guard isBase64 else { return Bytes(text) }
    guard let bytes = Encodings.bytes(base64: text) else {
      throw UsageError("the field \"\(name)\" is not valid base64")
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
      throw UsageError("the field \"\(expiryName)\" is not a time in milliseconds since 1970")
    }
  }
}
