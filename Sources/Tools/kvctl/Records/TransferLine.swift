internal import KVBase
internal import KVCommandLine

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
