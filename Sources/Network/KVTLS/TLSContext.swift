package import KVBase

/// The trusted CAs and the local certificate, for connections in both directions. Thread-safe.
package final class TLSContext: Sendable {
  /// A CA's certificate. The times are in wall-clock milliseconds.
  package struct Authority: Equatable, Sendable {
    package let subject: String
    package let start: UInt64
    package let expiry: UInt64

    init(_ certificate: X509Certificate) {
      subject = certificate.subject
      start = certificate.start
      expiry = certificate.expiry
    }
  }

  private let files: TLSFiles
  private let loaded: Locked<LoadedContext>
  /// The host that a server's certificate must contain, in place of the host that was dialed.
  let serverHost: String?

  /// Loads the files. The certificate must match the key, be valid now and chain to the CA file.
  package init(
    _ files: TLSFiles, serverHost: String? = nil
  ) throws(TLSError) {
    self.files = files
    self.serverHost = serverHost
    loaded = Locked(try LoadedContext(files))
  }

  /// Loads the files again for later handshakes. Established connections are not affected. After
  /// an error, the previous certificates stay in use.
  /// - Parameter accepting: Returns a problem with the new certificate's common name, or `nil`.
  package func reload(
    accepting: (_ commonName: String?) -> String? = { _ in nil }
  ) throws(TLSError) {
    let next = try LoadedContext(files)
    if let problem = accepting(next.identity?.commonName) { throw TLSError(problem) }
    loaded.withLock { $0 = next }
  }

  var current: LoadedContext { loaded.withLock { $0 } }

  /// The local certificate, if it has exactly one common name.
  package var identity: CertificateIdentity? { current.identity }
  package var commonName: String? { identity?.commonName }

  /// When the local certificate expires, in wall-clock milliseconds. `nil` without a certificate.
  package var certificateExpiry: UInt64? { current.certificateExpiry }

  /// When the local certificate became valid, in wall-clock milliseconds.
  package var certificateStart: UInt64? { current.certificateStart }

  /// The CAs in the CA file, whether or not they have issued the local certificate.
  package var trustedAuthorities: [Authority] { current.trustedAuthorities }

  /// The CAs in the local certificate's chain, including the trusted one.
  package var chainAuthorities: [Authority] { current.chainAuthorities }

  /// When the first CA in the local certificate's chain expires, in wall-clock milliseconds.
  /// Without a local certificate, when the last CA in the CA file expires.
  package var authorityExpiry: UInt64 { current.authorityExpiry }
}
