internal import KVBase
internal import KVClientCore
package import KVTLS
package import KVWire

extension Client {
  /// The TLS settings and credentials of a client.
  ///
  ///     let security = try Client.Security(certificateDirectory: "certs", user: "alice")
  ///     let client = try Client(endpoints: ["db1:7401"], security: security)
  ///
  /// With a CA, the client uses only TLS, and verifies that each node's certificate is valid for
  /// the host that it connects to. It authenticates with a certificate or a token. If it has both,
  /// the token takes precedence.
  ///
  /// Several clients can share one value. Its description and its mirror never show the token.
  public struct Security: Sendable {
    package let tls: TLSContext?
    package let token: AccessToken?

    /// Creates the settings for a cluster without TLS and authentication.
    public init() { self.init(tls: nil, token: nil) }

    /// Creates TLS settings from a directory that `kvctl certs` has written.
    ///
    /// - Parameters:
    ///   - certificateDirectory: The directory with `ca.crt`, and optionally `user-NAME.crt` and
    ///     `user-NAME.key`.
    ///   - user: The user whose certificate to present. By default, a client with a token presents
    ///     none. Any other client presents the only user certificate in the directory, or the
    ///     certificate of `admin` if there are several.
    ///   - token: A token from `kvctl user add`. Surrounding whitespace is ignored.
    /// - Throws: `KVError`: `invalidArgument` if a file is missing or invalid, or the token is
    ///   malformed.
    public init(certificateDirectory: String, user: String? = nil, token: String? = nil)
      throws(KVError)
    {
      let directory = CertificateFiles(directory: certificateDirectory)
      var user = user
      if user == nil, token == nil { user = try directory.defaultUser() }
      try self.init(files: directory.files(ofUser: user), token: Self.parse(token))
    }

    /// Creates TLS settings from PEM files.
    ///
    /// - Parameters:
    ///   - caFile: The certificates of the CAs to trust. The system's CAs are not used.
    ///   - certificateFile: The client's certificate, whose common name is the user's name.
    ///   - keyFile: The private key of that certificate.
    ///   - token: A token from `kvctl user add`. Surrounding whitespace is ignored.
    /// - Throws: `KVError`: `invalidArgument` if a file is missing or invalid, only one of
    ///   `certificateFile` and `keyFile` is given, or the token is malformed.
    public init(
      caFile: String, certificateFile: String? = nil, keyFile: String? = nil, token: String? = nil
    ) throws(KVError) {
      try self.init(
        files: TLSFiles(authority: caFile, certificate: certificateFile, key: keyFile),
        token: Self.parse(token))
    }

    /// Creates settings with a token and without TLS. The client then uses only nodes at loopback
    /// addresses, so that the token never crosses a network unencrypted.
    ///
    /// - Parameter token: A token from `kvctl user add`. Surrounding whitespace is ignored.
    /// - Throws: `KVError`: `invalidArgument` if the token is malformed.
    public init(token: String) throws(KVError) {
      self.init(tls: nil, token: try Self.parse(token))
    }

    package init(tls: TLSContext?, token: AccessToken?) {
      self.tls = tls
      self.token = token
    }

    package init(files: TLSFiles, token: AccessToken?) throws(KVError) {
      guard (files.certificate == nil) == (files.key == nil) else {
        throw KVError(
          .rejected, .invalidArgument,
          "incomplete client certificate: give both the certificate file and the key file")
      }
      do throws(TLSError) {
        self.init(tls: try TLSContext(files), token: token)
      } catch {
        throw KVError(.rejected, .invalidArgument, error.description)
      }
    }

    /// Reads the CA, certificate and key files again, for all clients that use these settings. New
    /// connections use the new files, and open connections stay open. Does nothing without TLS.
    ///
    /// - Throws: `KVError`: `invalidArgument` if a file is missing or invalid, or the certificate
    ///   is that of a different user. The previous files then stay in use.
    public func reloadCertificates() throws(KVError) {
      guard let tls else { return }
      let current = tls.commonName
      do throws(TLSError) {
        // Nodes deduplicate retries per user, so a retry as another user could be applied twice.
        try tls.reload { name in
          name == current
            ? nil
            : "the certificate's user changed from '\(current ?? "")' to '\(name ?? "")'; create a"
              + " new client to act as another user"
        }
      } catch {
        throw KVError(.rejected, .invalidArgument, error.description)
      }
    }

    /// The error message never contains `text`.
    package static func parse(_ text: String?) throws(KVError) -> AccessToken? {
      guard let text else { return nil }
      let words = text.split(whereSeparator: \.isWhitespace)
      guard words.count == 1, let token = AccessToken(Bytes(String(words[0]))) else {
        throw KVError(
          .rejected, .invalidArgument,
          "the token is \(words.isEmpty ? "empty" : "malformed"): expected only the word that"
            + " starts with kvt_, as printed by 'kvctl user add'")
      }
      return token
    }
  }

  /// Asks a node which user this client is authenticated as.
  ///
  /// - Parameter options: Options for the call. Only the timeout is used.
  /// - Returns: The user's name, or `nil` if the client has no valid credentials and the cluster
  ///   does not require any.
  /// - Throws: `KVError`: a common error (see `Client`). The call changes nothing and is safe to
  ///   repeat.
  public func authenticatedUser(options: Options = Options()) async throws(KVError) -> String? {
    let outcome = await perform(.access(nil, .caller), options.core())
    guard case .access(let report) = outcome else { throw KVError(outcome) }
    return report.caller.isEmpty ? nil : report.caller
  }
}

extension Client.Security: CustomStringConvertible, CustomReflectable {
  /// A summary such as `TLS, certificate of alice`.
  public var description: String {
    var parts = [tls == nil ? "plaintext" : "TLS"]
    if let name = tls?.commonName { parts.append("certificate of \(name)") }
    if token != nil { parts.append("token") }
    return parts.joined(separator: ", ")
  }

  /// A mirror without children, so that `dump` does not show the token.
  public var customMirror: Mirror { Mirror(self, children: []) }
}
