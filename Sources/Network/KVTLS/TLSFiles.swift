/// The paths of the PEM files from which a `TLSContext` is loaded.
package struct TLSFiles: Hashable, Sendable {
  /// The certificates of the trusted CAs. No other CA is trusted.
  package var authority: String
  /// The local certificate, followed by any intermediate certificates. A client may have none.
  package var certificate: String?
  /// The unencrypted private key of `certificate`.
  package var key: String?

  package init(authority: String, certificate: String? = nil, key: String? = nil) {
    self.authority = authority
    self.certificate = certificate
    self.key = key
  }
}

/// A failure of TLS files or of a TLS session. The description gives the cause and the remedy.
package struct TLSError: Error, Hashable, Sendable, CustomStringConvertible {
  package let description: String
  /// Whether the peer has refused this side's certificate, or the lack of one.
  package let isCertificateRejected: Bool

  package init(_ description: String, isCertificateRejected: Bool = false) {
    self.description = description
    self.isCertificateRejected = isCertificateRejected
  }
}

/// The limits of TLS files and sessions.
package enum TLSLimits {
  /// Maximum size of a certificate or key file. A larger file is rejected.
  package static var pemFileBytes: Int { 1 << 20 }
  /// Maximum number of key updates and other TLS control messages in one read from a socket. The
  /// session then fails.
  package static var controlMessagesPerRead: Int { 16 }
  /// Bytes after which a TLS 1.3 session replaces its sending key (RFC 8446, section 5.5).
  package static var bytesPerKey: Int { 32 << 30 }
}
