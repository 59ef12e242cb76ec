package import KVBase
package import KVClient
package import KVTLS
internal import KVText
package import KVWire

/// The flags for certificates and tokens. No flag takes a token, because other users of the machine
/// can read a command line.
package enum SecurityFlags {
  /// The variable that holds a token, for all client programs.
  static let tokenVariable = "KVCTL_TOKEN"

  package static let node: [Flag] = [
    Flag(
      "certs-dir", value: "DIR",
      "use TLS with ca.crt, node-ID.crt and node-ID.key from DIR (see 'kvctl certs init')"),
    authority,
    Flag(
      "cert-file", value: "FILE",
      "the node's certificate, with the common name kvnode-ID; overrides --certs-dir"),
    key,
  ]

  package static let client: [Flag] = [
    Flag("certs-dir", value: "DIR", "use TLS with ca.crt and a user certificate from DIR"),
    Flag(
      "user", value: "NAME",
      "use user-NAME.crt from --certs-dir (default: none with a token; otherwise the only user's"
        + " certificate, or admin's)"),
    authority,
    Flag("cert-file", value: "FILE", "user certificate; overrides --certs-dir"),
    key,
    Flag(
      "token-file", value: "FILE",
      "file with a token (default: the token in the variable \(tokenVariable)). A token takes"
        + " precedence over a certificate"),
  ]

  private static let authority = Flag(
    "ca-file", value: "FILE", "use TLS and trust the CAs in FILE; overrides --certs-dir")
  private static let key = Flag(
    "key-file", value: "FILE", "private key of the certificate; overrides --certs-dir")

  /// Returns the files of `node`, or `nil` without TLS. The command must declare the `node` flags.
  package static func tlsFiles(_ settings: Settings, node: NodeID) throws(UsageError) -> TLSFiles? {
    let files = try files(settings, in: directory(settings)?.files(ofNode: node))
    guard files == nil || files?.certificate != nil else {
      throw UsageError("a node needs a certificate: add --cert-file and --key-file, or --certs-dir")
    }
    return files
  }

  /// Loads a client's certificates and token. The command must declare the `client` flags.
  package static func security(
    _ settings: Settings, environment: [String: String] = Console.environment
  ) throws(UsageError) -> Client.Security {
    let token = try token(settings, environment)
    let directory = directory(settings)
    var user = settings.text("user")
    guard user == nil || directory != nil || settings.has("cert-file") else {
      throw UsageError("\(settings.setting("user").source) requires --certs-dir")
    }
    if user == nil, token == nil, !(settings.has("cert-file") && settings.has("key-file")) {
      do throws(KVError) { user = try directory?.defaultUser() } catch {
        throw UsageError(error.message)
      }
    }
    guard let files = try files(settings, in: directory?.files(ofUser: user)) else {
      return Client.Security(tls: nil, token: token)
    }
    let security: Client.Security
    do throws(KVError) { security = try Client.Security(files: files, token: token) } catch {
      throw UsageError(error.message)
    }
    // A certificate from the environment or the config file must not replace the requested user.
    if settings.setting("user").origin == .flag, settings.has("cert-file"), let user,
      security.tls?.commonName != user
    {
      throw UsageError(
        "--user \(user) conflicts with \(settings.setting("cert-file").source), which is the"
          + " certificate of '\(security.tls?.commonName ?? "")': remove one of the two")
    }
    return security
  }

  private static func directory(_ settings: Settings) -> CertificateFiles? {
    settings.text("certs-dir").map { CertificateFiles(directory: $0) }
  }

  /// Applies the flags for single files to the files of the directory.
  private static func files(_ settings: Settings, in directory: TLSFiles?) throws(UsageError)
    -> TLSFiles?
  {
    let certificate = settings.text("cert-file") ?? directory?.certificate
    let key = settings.text("key-file") ?? directory?.key
    guard (certificate == nil) == (key == nil) else {
      let (given, missing) = key == nil ? ("cert-file", "key-file") : ("key-file", "cert-file")
      throw UsageError("\(settings.setting(given).source) requires --\(missing)")
    }
    guard let authority = settings.text("ca-file") ?? directory?.authority else {
      guard certificate == nil else {
        throw UsageError(
          "\(settings.setting("cert-file").source) requires --ca-file or --certs-dir")
      }
      return nil
    }
    return TLSFiles(authority: authority, certificate: certificate, key: key)
  }

  /// An empty token is an error, so that a failed `$(cat FILE)` does not select admin's
  /// certificate.
  package static func token(_ settings: Settings, _ environment: [String: String])
    throws(UsageError) -> AccessToken?
  {
    // The variable often holds the content of a file. Invalid text fails below, as a token.
    var text = environment[tokenVariable].map { (try? TextDecoder.text(of: Array($0.utf8))) ?? $0 }
    var source = tokenVariable
    let file = settings.setting("token-file")
    if let path = file.values.first, file.origin == .flag || text == nil {
      guard !path.hasPrefix("kvt_") || Console.isFile(path) else {
        throw UsageError(
          "\(file.source) takes the name of a file, not a token; save the token in a file, or set"
            + " \(tokenVariable)")
      }
      text = try Console.readText(path)
      source = path
    }
    do throws(KVError) { return try Client.Security.parse(text.map(content)) } catch {
      throw UsageError("\(source): \(error.message)")
    }
  }

  /// Removes comment lines, and the quotes that `echo` keeps on Windows.
  private static func content(of text: String) -> String {
    let lines = TextLine.all(in: text).map(\.text).joined(separator: "\n")
    return lines.filter { !"\"'“”‘’".contains($0) }
  }
}
