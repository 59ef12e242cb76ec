internal import COpenSSL

/// The reason why this side rejected a certificate chain.
struct VerificationFailure {
  private let code: Int32
  /// Whether the problem is in a CA's certificate.
  private let isInAuthority: Bool
  private let certificate: X509Certificate?

  /// Reads the error from an `X509_STORE_CTX`.
  init(_ check: OpaquePointer?) {
    code = unsafe X509_STORE_CTX_get_error(check)
    isInAuthority = unsafe X509_STORE_CTX_get_error_depth(check) > 0
    certificate = unsafe X509Certificate(retaining: X509_STORE_CTX_get_current_cert(check))
  }

  /// - Parameter owner: The subject of the message, such as `the peer's certificate`.
  /// - Parameter host: The name or address that the certificate had to contain.
  func error(of owner: String, files: TLSFiles, host: String = "") -> TLSError {
    let reason = unsafe String(cString: X509_verify_cert_error_string(Int(code)))
    guard let certificate else { return TLSError("can't verify \(owner): \(reason)") }
    let name = "\(isInAuthority ? "a CA of " : "")\(owner) (\(certificate.subject))"
    let problem =
      switch code {
      case X509_V_ERR_CERT_HAS_EXPIRED:
        "expired at \(certificate.notAfter); renew it, or correct this machine's clock"
      case X509_V_ERR_CERT_NOT_YET_VALID:
        "is not yet valid: it starts at \(certificate.notBefore); check this machine's clock"
      case X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH:
        "is not valid for the host name or address \(host): it has "
          + (certificate.alternativeNames.map { "the names \($0)" }
            ?? "no subject alternative name")
          + "; connect to one of its names, or issue a certificate that includes \(host)"
      case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT, X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY,
        X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE, X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT,
        X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN, X509_V_ERR_CERT_SIGNATURE_FAILURE:
        "is signed by an unknown CA (\(certificate.issuer)); use a certificate from a CA in"
          + " \(files.authority), or add its CA to that file"
      case X509_V_ERR_INVALID_PURPOSE:
        "has the wrong key usage; a server needs the extended key usage serverAuth, a client"
          + " needs clientAuth, and a node needs both"
      case X509_V_ERR_EE_KEY_TOO_SMALL, X509_V_ERR_CA_KEY_TOO_SMALL, X509_V_ERR_CA_MD_TOO_WEAK:
        "is too weak (\(reason)); issue one with SHA-256 and a P-256 or 2048-bit RSA key"
      default: "is invalid (\(reason)); issue a new certificate"
      }
    return TLSError("\(name) \(problem)")
  }
}

extension OpenSSL.QueuedError {
  /// Describes a session's failure. OpenSSL reports a received alert as `SSL_AD_REASON_OFFSET` plus
  /// the alert's number.
  func sessionError(files: TLSFiles) -> TLSError {
    let alert = protocolReason - SSL_AD_REASON_OFFSET
    if let message = certificateRejection(alert, files) {
      return TLSError(message, isCertificateRejected: true)
    }
    let alerts = [
      TLS1_AD_PROTOCOL_VERSION, SSL3_AD_HANDSHAKE_FAILURE, TLS1_AD_INSUFFICIENT_SECURITY,
    ]
    let reasons = [
      SSL_R_UNSUPPORTED_PROTOCOL, SSL_R_NO_SHARED_CIPHER, SSL_R_VERSION_TOO_LOW,
      SSL_R_NO_SUITABLE_KEY_SHARE,
    ]
    guard alerts.contains(alert) || reasons.contains(protocolReason) else {
      return TLSError("TLS protocol error: \(text)")
    }
    return TLSError(
      "no common TLS version or cipher (\(text)); both sides need TLS 1.2 or 1.3 with ECDHE and"
        + " AES-GCM or ChaCha20-Poly1305")
  }

  /// Returns `nil` unless `alert` concerns this side's certificate.
  private func certificateRejection(_ alert: Int32, _ files: TLSFiles) -> String? {
    let rejected = "the peer rejected the certificate in \(files.certificate ?? "use")"
    return switch alert {
    case TLS1_AD_UNKNOWN_CA:
      "\(rejected): unknown CA; use a certificate from a CA in the peer's CA file, or add its CA"
        + " to that file"
    case TLS1_AD_DECRYPT_ERROR:
      "\(rejected): a signature is invalid; the peer may trust another CA with the same name, so"
        + " compare the CA files"
    case SSL3_AD_CERTIFICATE_EXPIRED:
      "\(rejected): it or its CA has expired; renew it, or correct the peer's clock"
    case SSL3_AD_BAD_CERTIFICATE:
      "\(rejected): it lacks the host name or address that the peer connected to, or is not yet"
        + " valid; check its names and the peer's clock"
    case SSL3_AD_UNSUPPORTED_CERTIFICATE:
      "\(rejected): wrong key usage; a server needs the extended key usage serverAuth, a client"
        + " needs clientAuth, and a node needs both"
    case SSL3_AD_CERTIFICATE_UNKNOWN, SSL3_AD_CERTIFICATE_REVOKED:
      "\(rejected) (\(text)); see the peer's log"
    case TLS13_AD_CERTIFICATE_REQUIRED:
      "the peer requires a client certificate; specify a certificate and its key"
    default: nil
    }
  }
}
