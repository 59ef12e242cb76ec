internal import COpenSSL
package import KVBase

/// The TLS state of one connection. It performs no I/O and is not thread-safe.
///
/// The owner passes received bytes to `handshake` until that completes, and then to `decrypt`.
/// After each call, even a failed one, it sends the bytes from `drainOutput`. After a failure the
/// session may only be drained.
@safe
package final class TLSSession {
  package enum Role: Sendable {
    /// The server's certificate must contain `host`, which is a name or an IP address.
    case client(host: String)
    /// A client may always omit its certificate. One that it presents must be valid.
    /// `protocols` are the names for ALPN, with the preferred one first.
    case server(asksForCertificate: Bool, protocols: [String] = [])
  }

  /// The state of the incoming stream after `decrypt`.
  package enum Stream: Sendable {
    case open
    /// The peer sent `close_notify`.
    case ended
    case failed(TLSError)
  }

  private let ssl: OpaquePointer
  private let io = SessionIO()
  private let files: TLSFiles
  private var host = ""
  /// An upper bound of the bytes that OpenSSL holds of an incomplete record.
  @safe @exclusivity(unchecked) private var heldBytes = 0
  private let bytesPerKey: Int
  @safe @exclusivity(unchecked) private var bytesWithKey = 0

  package init(
    _ context: TLSContext, as role: Role, bytesPerKey: Int = TLSLimits.bytesPerKey
  ) throws(TLSError) {
    ERR_clear_error()
    let loaded = context.current
    defer { withExtendedLifetime(loaded) {} }
    guard let ssl = unsafe SSL_new(loaded.raw) else { throw LoadedContext.setupError() }
    unsafe self.ssl = ssl
    files = loaded.files
    self.bytesPerKey = bytesPerKey
    guard let bio = unsafe io.makeBIO() else { throw LoadedContext.setupError() }
    unsafe SSL_set_bio(ssl, bio, bio)
    unsafe SSL_set_verify(ssl, SSL_VERIFY_PEER) { unsafe SessionIO.verified($0, $1) }
    switch role {
    case .client(let dialed):
      let host = context.serverHost ?? dialed
      let isAddress = IPAddress(host) != nil
      unsafe SSL_set_connect_state(ssl)
      self.host = host
      guard !host.utf8.contains(0), isAddress ? expect(address: host) : expect(name: host) else {
        ERR_clear_error()
        throw TLSError("can't verify a certificate for '\(host)'; use a host name or an IP address")
      }
    case .server(let asksForCertificate, let protocols):
      io.protocols = protocols
      unsafe SSL_set_accept_state(ssl)
      if !asksForCertificate { unsafe SSL_set_verify(ssl, SSL_VERIFY_NONE, nil) }
    }
  }

  deinit { unsafe SSL_free(ssl) }

  private func expect(address: String) -> Bool {
    let withoutZone = String(address.prefix { $0 != "%" })
    return unsafe X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), withoutZone) == 1
  }

  private func expect(name: String) -> Bool {
    let name = name.hasSuffix(".") ? String(name.dropLast()) : name
    // OpenSSL skips the check for an empty name, and accepts any subdomain after a leading dot.
    guard let first = name.utf8.first, first != UInt8(ascii: ".") else { return false }
    unsafe SSL_set_hostflags(
      ssl, UInt32(X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS))
    return unsafe name.withCString {
      unsafe X509_VERIFY_PARAM_set1_host(SSL_get0_param(ssl), $0, 0) == 1
        && SSL_ctrl(
          ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, Int(TLSEXT_NAMETYPE_host_name),
          UnsafeMutableRawPointer(mutating: $0)) == 1
    }
  }

  // MARK: Handshake

  /// Advances the handshake. Returns `nil` if it needs more bytes. Otherwise it is complete, and
  /// the result is the rest of `received`, which belongs to `decrypt`.
  package func handshake(_ received: Bytes) throws(TLSError) -> Bytes? {
    ERR_clear_error()
    let (status, unread) = unsafe received.withUnsafeBytes { bytes in
      unsafe io.input = bytes
      defer { unsafe io.input = UnsafeRawBufferPointer(start: nil, count: 0) }
      return unsafe (SSL_do_handshake(ssl), io.input.count)
    }
    if status == 1 { return received[received.count - unread..<received.count] }
    guard unsafe SSL_get_error(ssl, status) == SSL_ERROR_WANT_READ else { throw takeFailure() }
    return nil
  }

  /// The peer's verified certificate, if it has exactly one common name.
  package var peerIdentity: CertificateIdentity? {
    defer { ERR_clear_error() }
    guard unsafe SSL_get_verify_result(ssl) == X509_V_OK else { return nil }
    return unsafe X509Certificate(retaining: SSL_get0_peer_certificate(ssl))?.identity
  }

  private func takeFailure() -> TLSError {
    defer { ERR_clear_error() }
    return io.rejection?.error(of: "the peer's certificate", files: files, host: host)
      ?? OpenSSL.takeError().sessionError(files: files)
  }

  // MARK: Records

  /// `ERR_clear_error` resets every slot of the error queue, which costs much more than the check.
  private func clearErrors() { if ERR_peek_error() != 0 { ERR_clear_error() } }

  /// Whether the received bytes end within a record.
  package var hasPartialRecord: Bool { heldBytes > 0 }

  /// Returns the plaintext of all records that `received` completes. None stays in the session.
  package func decrypt(_ received: UnsafeRawBufferPointer) -> (plaintext: Bytes, stream: Stream) {
    clearErrors()
    unsafe io.input = received
    defer { unsafe io.input = UnsafeRawBufferPointer(start: nil, count: 0) }
    var stream = Stream.open
    // A record is longer than its plaintext, so this buffer never fills up.
    let capacity = heldBytes + received.count + 1
    let plaintext = unsafe [UInt8](unsafeUninitializedCapacity: capacity) { target, count in
      stream = unsafe readRecords(into: UnsafeMutableRawBufferPointer(target), count: &count)
    }
    let isPartial = unsafe SSL_has_pending(ssl) == 1
    heldBytes = isPartial ? min(capacity, Int(SSL3_RT_MAX_PLAIN_LENGTH)) : 0
    return (Bytes(plaintext), stream)
  }

  private func readRecords(into target: UnsafeMutableRawBufferPointer, count: inout Int) -> Stream {
    var controlMessages = 0
    while unsafe io.input.count > 0 {
      var read = 0
      let free = unsafe UnsafeMutableRawBufferPointer(rebasing: target[count...])
      if unsafe SSL_read_ex(ssl, free.baseAddress, free.count, &read) == 1 {
        count += read
        guard count < target.count else { return .failed(TLSError("a TLS record is too long")) }
        continue
      }
      switch unsafe SSL_get_error(ssl, 0) {
      case SSL_ERROR_WANT_READ: controlMessages += 1
      case SSL_ERROR_ZERO_RETURN: return .ended
      default: return .failed(takeFailure())
      }
      guard controlMessages <= TLSLimits.controlMessagesPerRead else {
        return .failed(TLSError("the peer sent too many TLS control messages"))
      }
    }
    return .open
  }

  /// Appends the records for `plaintext` to the output.
  package func encrypt(_ plaintext: [UInt8]) throws(TLSError) {
    guard !plaintext.isEmpty else { return }
    clearErrors()
    if bytesWithKey >= bytesPerKey, unsafe SSL_version(ssl) == TLS1_3_VERSION {
      guard unsafe SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 else {
        throw takeFailure()
      }
      bytesWithKey = 0
    }
    bytesWithKey += plaintext.count
    // A full record of 16 KiB adds at most 29 bytes.
    io.output.reserveCapacity(io.output.count + plaintext.count + plaintext.count / 512 + 64)
    var written = 0
    guard unsafe SSL_write_ex(ssl, plaintext, plaintext.count, &written) == 1 else {
      throw takeFailure()
    }
  }

  /// Appends `close_notify` to the output. Nothing may be encrypted afterward.
  package func endOutput() {
    unsafe SSL_shutdown(ssl)
    ERR_clear_error()
  }

  package var outputCount: Int { io.output.count }

  /// Passes the bytes for the peer to `send`, and removes them. A buffer that is larger than
  /// `keptCapacity` is released.
  package func drainOutput(keptCapacity: Int, to send: (UnsafeRawBufferPointer) -> Int32) -> Int32 {
    guard !io.output.isEmpty else { return 0 }
    let status = unsafe io.output.withUnsafeBytes { unsafe send($0) }
    io.output.removeAll(keepingCapacity: io.output.capacity <= keptCapacity)
    return status
  }
}
