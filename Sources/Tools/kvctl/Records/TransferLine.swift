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
      + " previous line's key; keyspace '\(keyspace)' does not keep siblings, so only the last"
      + " value of each key was kept"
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

  func json(_ context: Context) -> JSON {
    var members = context.members("key", key) + context.members("value", value)
    if let expiry { members.append(.init(Self.expiryName, .unsigned(expiry.milliseconds))) }
    return .object(members)
  }
}

extension TransferLine {
  init(_ record: ShownRecord) {
    self.init(key: record.key, value: record.value, expiry: record.expiry)
  }
}
