internal import COpenSSL
internal import KVBase

/// An `SSL_CTX` with the contents that the files had at one time. It does not change after `init`.
@safe
final class LoadedContext: @unchecked Sendable {
  let raw: OpaquePointer
  let files: TLSFiles
  private(set) var identity: CertificateIdentity?
  private(set) var certificateExpiry: UInt64?
  private(set) var certificateStart: UInt64?
  private(set) var authorityExpiry: UInt64 = 0
  private(set) var trustedAuthorities: [TLSContext.Authority] = []
  private(set) var chainAuthorities: [TLSContext.Authority] = []

  init(_ files: TLSFiles) throws(TLSError) {
    OpenSSL.initialize()
    ERR_clear_error()
    defer { ERR_clear_error() }
    guard let raw = unsafe SSL_CTX_new(TLS_method()) else { throw Self.setupError() }
    unsafe self.raw = raw
    self.files = files
    try restrictProtocol()
    enableALPN()
    try trust(PEMFile(role: "CA", path: files.authority))
    switch (files.certificate, files.key) {
    case (nil, nil): break
    case (let certificate?, let key?):
      try present(PEMFile(role: "certificate", path: certificate), PEMFile(role: "key", path: key))
    case (let certificate?, nil):
      throw TLSError("the certificate file \(certificate) has no key file; specify both")
    case (nil, let key?):
      throw TLSError("the key file \(key) has no certificate file; specify both")
    }
  }

  deinit { unsafe SSL_CTX_free(raw) }

  static func setupError() -> TLSError {
    TLSError("can't set up OpenSSL: \(OpenSSL.takeError().text); check its configuration file")
  }

  private func restrictProtocol() throws(TLSError) {
    // At least 112 bits of security: RSA keys of 2048 bits, and no SHA-1 signatures.
    unsafe SSL_CTX_set_security_level(raw, max(2, SSL_CTX_get_security_level(raw)))
    unsafe SSL_CTX_set_options(
      raw,
      KV_SSL_OP_NO_RENEGOTIATION | KV_SSL_OP_NO_TICKET | KV_SSL_OP_NO_COMPRESSION
        | KV_SSL_OP_CIPHER_SERVER_PREFERENCE)
    // A resumed session would skip verification against reloaded CAs.
    unsafe SSL_CTX_ctrl(raw, SSL_CTRL_SET_SESS_CACHE_MODE, Int(SSL_SESS_CACHE_OFF), nil)
    unsafe SSL_CTX_ctrl(raw, SSL_CTRL_MODE, Int(SSL_MODE_NO_AUTO_CHAIN), nil)
    // `SSL_read` then returns after each control message, so that `TLSSession` can count them.
    unsafe SSL_CTX_ctrl(raw, SSL_CTRL_CLEAR_MODE, Int(SSL_MODE_AUTO_RETRY), nil)
    let suites = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
    // The default list includes finite-field groups of up to 8192 bits. A client could choose one,
    // and block the event loop with a single handshake step (CVE-2024-41996).
    var groups = [NID_X25519, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1]
    let groupCount = groups.count
    // The system's configuration may have set a higher minimum.
    let configured = unsafe SSL_CTX_ctrl(raw, SSL_CTRL_GET_MIN_PROTO_VERSION, 0, nil)
    let minimum = max(configured, Int(TLS1_2_VERSION))
    guard unsafe SSL_CTX_ctrl(raw, SSL_CTRL_SET_MIN_PROTO_VERSION, minimum, nil) == 1,
      unsafe SSL_CTX_ctrl(raw, SSL_CTRL_SET_GROUPS, groupCount, &groups) == 1,
      unsafe SSL_CTX_set_num_tickets(raw, 0) == 1,
      unsafe SSL_CTX_set_ciphersuites(raw, suites) == 1,
      unsafe SSL_CTX_set_cipher_list(raw, "ECDHE+AESGCM+AES128:ECDHE+AESGCM:ECDHE+CHACHA20") == 1
    else { throw Self.setupError() }
  }

  private func enableALPN() {
    unsafe SSL_CTX_set_alpn_select_cb(
      raw,
      { ssl, name, length, offers, count, _ in
        let list = unsafe Array(UnsafeBufferPointer(start: offers, count: Int(count)))
        guard let choice = unsafe SessionIO.selectProtocol(ssl, from: list) else {
          return SSL_TLSEXT_ERR_NOACK
        }
        unsafe name?.pointee = offers?.advanced(by: choice.lowerBound)
        unsafe length?.pointee = UInt8(choice.count)
        return SSL_TLSEXT_ERR_OK
      }, nil)
  }

  private func trust(_ file: PEMFile) throws(TLSError) {
    let store = unsafe SSL_CTX_get_cert_store(raw)
    // Every certificate in the file is a trust anchor, even an intermediate one.
    unsafe X509_STORE_set_flags(store, UInt(X509_V_FLAG_PARTIAL_CHAIN))
    for authority in try file.certificates() {
      guard unsafe X509_STORE_add_cert(store, authority.raw) == 1 else { throw Self.setupError() }
      authorityExpiry = max(authorityExpiry, authority.expiry)
      trustedAuthorities.append(TLSContext.Authority(authority))
    }
  }

  private func present(_ file: PEMFile, _ keyFile: PEMFile) throws(TLSError) {
    let chain = try file.certificates()
    let key = try unsafe keyFile.privateKey()
    defer { unsafe EVP_PKEY_free(key) }
    guard unsafe X509_check_private_key(chain[0].raw, key) == 1 else {
      throw TLSError(
        "key mismatch: \(keyFile.name) does not match the first certificate (\(chain[0].subject))"
          + " in \(file.name); use the key for which that certificate was issued")
    }
    try verify(chain)
    guard unsafe SSL_CTX_use_certificate(raw, chain[0].raw) == 1,
      unsafe SSL_CTX_use_PrivateKey(raw, key) == 1,
      chain.dropFirst().allSatisfy({
        unsafe SSL_CTX_ctrl(raw, SSL_CTRL_CHAIN_CERT, 1, UnsafeMutableRawPointer($0.raw)) == 1
      })
    else {
      throw TLSError("can't use \(file.name): \(OpenSSL.takeError().text); issue a new certificate")
    }
    identity = chain[0].identity
    certificateStart = chain[0].start
    certificateExpiry = chain[0].expiry
  }

  /// Verifies the local certificate as a peer with the same CA file would, except for its name and
  /// key usage. Sets `authorityExpiry` and `chainAuthorities` from the resulting chain.
  private func verify(_ chain: [X509Certificate]) throws(TLSError) {
    let check = unsafe X509_STORE_CTX_new()
    let untrusted = unsafe kv_x509_stack_new()
    defer {
      unsafe X509_STORE_CTX_free(check)
      unsafe kv_x509_stack_free(untrusted)
      withExtendedLifetime(chain) {}
    }
    guard unsafe check != nil,
      chain.allSatisfy({ unsafe kv_x509_stack_push(untrusted, $0.raw) > 0 }),
      unsafe X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(raw), chain[0].raw, untrusted) == 1
    else { throw Self.setupError() }
    unsafe X509_VERIFY_PARAM_set_auth_level(
      X509_STORE_CTX_get0_param(check), SSL_CTX_get_security_level(raw))
    guard unsafe X509_verify_cert(check) == 1 else {
      let failure = unsafe VerificationFailure(check)
      throw failure.error(of: "the certificate in \(files.certificate ?? "")", files: files)
    }
    let verified = unsafe X509_STORE_CTX_get0_chain(check)
    let path = (0..<(unsafe kv_x509_stack_count(verified))).compactMap {
      unsafe X509Certificate(retaining: kv_x509_stack_value(verified, $0))
    }
    authorityExpiry = path.dropFirst().map(\.expiry).min() ?? chain[0].expiry
    chainAuthorities = path.dropFirst().map { TLSContext.Authority($0) }
  }
}
