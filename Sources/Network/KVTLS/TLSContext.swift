internal import KVBase

/// The trusted CAs and the local certificate, for connections in both directions. Thread-safe.
package final class TLSContext: Sendable {
  private let files: TLSFiles
  private let loaded: Locked<LoadedContext>

  /// Loads the files. The certificate must match the key, be valid now and chain to the CA file.
  package init(_ files: TLSFiles) throws(TLSError) {
    self.files = files
    loaded = Locked(try LoadedContext(files))
  }

  /// Loads the files again for later handshakes. Established connections are not affected. After
  /// an error, the previous certificates stay in use.
  /// - Parameter accepting: Returns a problem with the new certificate's common name, or `nil`.
  package func reload(
    accepting: (_ commonName: String?) -> String? = { _ in nil }
  ) throws(TLSError) {
    let next = try LoadedContext(files)
    if let problem = accepting(next.commonName) { throw TLSError(problem) }
    loaded.withLock { $0 = next }
  }

  var current: LoadedContext { loaded.withLock { $0 } }

  /// The common name of the local certificate, if it has exactly one.
  package var commonName: String? { current.commonName }

  /// When the local certificate expires, in wall-clock milliseconds. `nil` without a certificate.
  package var certificateExpiry: UInt64? { current.certificateExpiry }

  /// When the local certificate became valid, in wall-clock milliseconds.
  package var certificateStart: UInt64? { current.certificateStart }

  /// The CA in the CA file that expires first, whether or not it has issued the local certificate.
  package var firstTrustedExpiry: (subject: String, start: UInt64, time: UInt64) {
    current.firstTrustedExpiry
  }

  /// When the first CA in the local certificate's chain expires, in wall-clock milliseconds.
  /// Without a local certificate, when the last CA in the CA file expires.
  package var authorityExpiry: UInt64 { current.authorityExpiry }
}
