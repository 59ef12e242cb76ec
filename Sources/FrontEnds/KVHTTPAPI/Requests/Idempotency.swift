internal import KVBase
internal import KVCommand

/// The header `Idempotency-Key` on transactions, counters and appends.
enum Idempotency {
  static let header = Parameter(
    "Idempotency-Key", in: .header,
    "Up to 128 bytes. For 24 hours, the same request with this key returns its first result.")

  /// A retry may change these without becoming another request.
  private static let incidental: [Parameter] = [.timeout, .traceparent, .session, .writeLevel]

  /// Returns the request's key, with a fingerprint of its route, parameters and body.
  static func key(of call: Call, route: String) throws(Problem) -> IdempotencyKey? {
    guard let key = call.arguments.bytes(header) else { return nil }
    guard (1...IdempotencyKey.keyBytes).contains(key.count) else {
      throw .invalid(
        "invalid Idempotency-Key: it has \(key.count) bytes; use 1 to \(IdempotencyKey.keyBytes)")
    }
    var request = ByteWriter(capacity: 256)
    request.append(short: Bytes(route))
    request.append(XXH3.hash(Bytes(call.body)))
    call.arguments.encode(except: incidental, into: &request)
    return IdempotencyKey(
      user: Bytes(call.user), key: key, fingerprint: XXH3.hash(request.take()),
      milliseconds: IdempotencyKey.longestMilliseconds)
  }
}
