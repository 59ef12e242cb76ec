internal import COpenSSL

/// The state that OpenSSL's callbacks share with a `TLSSession`. Its BIO reads from a borrowed
/// buffer and appends to an array, so a write never blocks and no record needs an allocation.
@safe
final class SessionIO {
  /// The received bytes that OpenSSL has not read yet. Empty between calls of the session.
  @exclusivity(unchecked) var input = unsafe UnsafeRawBufferPointer(start: nil, count: 0)
  @safe @exclusivity(unchecked) var output: [UInt8] = []
  var rejection: VerificationFailure?
  /// The application protocols of a server, with the preferred one first.
  var protocols: [String] = []

  /// Returns a BIO that refers to this object without retaining it.
  func makeBIO() -> OpaquePointer? {
    guard let method = unsafe Self.method, let bio = unsafe BIO_new(method) else { return nil }
    unsafe BIO_set_data(bio, Unmanaged.passUnretained(self).toOpaque())
    unsafe BIO_set_init(bio, 1)
    return unsafe bio
  }

  /// OpenSSL's verification callback. It records the first failure and never changes the result.
  static func verified(_ isValid: Int32, _ check: OpaquePointer?) -> Int32 {
    guard isValid != 1 else { return 1 }
    let ssl = unsafe X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx())
    unsafe of(SSL_get_rbio(OpaquePointer(ssl))).rejection = VerificationFailure(check)
    return 0
  }

  /// Chooses from a client's ALPN list (RFC 7301, section 3.1). The result is a part of that list.
  static func selectProtocol(_ ssl: OpaquePointer?, from list: [UInt8]) -> Range<Int>? {
    for name in unsafe of(SSL_get_rbio(ssl)).protocols {
      var rest = list[...]
      while let length = rest.popFirst() {
        let offer = rest.prefix(Int(length))
        if offer.elementsEqual(name.utf8) { return offer.indices }
        rest = rest.dropFirst(offer.count)
      }
    }
    return nil
  }

  private static func of(_ bio: OpaquePointer?) -> SessionIO {
    unsafe Unmanaged<SessionIO>.fromOpaque(BIO_get_data(bio)).takeUnretainedValue()
  }

  nonisolated(unsafe) private static let method: OpaquePointer? = {
    guard let method = unsafe BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "kvstore")
    else { return nil }
    unsafe BIO_meth_set_read(method) { unsafe SessionIO.read($0, into: $1, capacity: $2) }
    unsafe BIO_meth_set_write(method) { bio, bytes, count in
      unsafe SessionIO.of(bio).output.append(
        contentsOf: UnsafeRawBufferPointer(start: bytes, count: Int(count)))
      return count
    }
    unsafe BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
    return unsafe method
  }()

  private static func read(
    _ bio: OpaquePointer?, into target: UnsafeMutablePointer<CChar>?, capacity: Int32
  ) -> Int32 {
    let io = unsafe of(bio)
    let input = unsafe io.input
    let retry = BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY
    guard input.count > 0 else {
      unsafe BIO_set_flags(bio, retry)
      return -1
    }
    unsafe BIO_clear_flags(bio, retry)
    let count = min(Int(capacity), input.count)
    unsafe UnsafeMutableRawBufferPointer(start: target, count: count).copyMemory(
      from: UnsafeRawBufferPointer(rebasing: input[..<count]))
    unsafe io.input = UnsafeRawBufferPointer(rebasing: input[count...])
    return Int32(count)
  }
}
