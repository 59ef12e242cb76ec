internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand

/// The header `Idempotency-Key` on transactions, counters and appends.
enum Idempotency {
  static let header = Parameter(
    "Idempotency-Key", in: .header,
    "Up to 128 bytes. For 24 hours, the same request with this key returns its first result.")

  /// A retry may change these without becoming another request.
  private static let incidental: [Parameter] = [.timeout, .traceparent, .session, .writeLevel]

  /// Binds the request's key to the request, and returns the key for its write.
  ///
  /// The write's partition stores the result, but another request with the same key may write to
  /// another partition. The claim goes to the partition of the key itself, which sees both.
  static func claim(_ call: Call, route: String) async throws -> IdempotencyKey? {
    guard let key = call.arguments.bytes(header) else { return nil }
    guard (1...IdempotencyKey.keyBytes).contains(key.count) else {
      throw Problem.invalid(
        "invalid Idempotency-Key: it has \(key.count) bytes; use 1 to \(IdempotencyKey.keyBytes)")
    }
    var request = ByteWriter()
    request.append(short: Bytes(route))
    request.append(XXH3.hash(Bytes(call.body)))
    call.arguments.encode(except: incidental, into: &request)
    let id = IdempotencyKey(
      user: Bytes(call.user), key: key, fingerprint: XXH3.hash(request.take()),
      milliseconds: IdempotencyKey.longestMilliseconds)
    var claim = Transaction(then: [])
    claim.idempotencyKey = id
    let outcome = await call.client.perform(.transaction(claim), try call.callOptions())
    if case .applied(.transaction, _) = outcome { return id }
    // The write has not been sent, whatever became of the claim.
    guard case .unknown(let failure) = outcome else { throw KVError(outcome) }
    throw KVError(.rejected(failure))
  }
}
