internal import Glibc
internal import KVBase
internal import KVCommand
internal import KVLoop
internal import KVNodeContract
internal import KVTLS

/// Checks that certificate files suit this node, at its start and at every reload.
struct NodeCertificate: Sendable {
  private let node: NodeID
  private let files: TLSFiles
  /// The host at which other nodes and clients reach this node, if it is known.
  private let host: String?

  init?(_ configuration: ServerConfiguration) {
    guard let files = configuration.tlsFiles else { return nil }
    self.files = files
    node = configuration.node.node
    let address = configuration.node.address
    let advertised = address.isEmpty ? configuration.listen : address
    host = MemberRecord.isWildcard(advertised) ? nil : HostPort(parsing: advertised)?.host
  }

  var path: String { files.certificate ?? "" }

  func load() throws -> TLSContext {
    let context = try TLSContext(files)
    if let problem = problem(withName: context.commonName) { throw Server.StartError(problem) }
    var status = stat()
    // Access by the group is accepted, because that is how a service often gets its key.
    if let key = files.key, unsafe stat(key, &status) == 0, status.st_mode & S_IROTH != 0 {
      throw Server.StartError(
        "the private key \(key) is readable by all users, and gives full access to the cluster: "
          + "run 'chmod o-rwx' on it")
    }
    return context
  }

  /// Returns why this node cannot use a certificate with this common name, or `nil` if it can.
  func problem(withName name: String?) -> String? {
    let owner: String
    switch name.map(CertificateSubject.init(commonName:)) {
    case .node(node): return nil
    case .node(let other): owner = "belongs to node \(other.rawValue)"
    case .user(let user): owner = "belongs to the user '\(user)'"
    case nil: owner = "has no single common name"
    }
    return "wrong certificate: \(path) \(owner), but this is node \(node.rawValue): use a "
      + "certificate with the common name \(CertificateSubject.node(node).commonName), such as "
      + "one from 'kvctl certs add-node'"
  }

  func warnings(_ context: TLSContext) -> [String] {
    handshakeProblem(context).map { ["warning: \($0)"] } ?? []
  }

  /// Returns why peers would reject the certificate. `nil` if they would not, or if the node's host
  /// is unknown.
  func handshakeProblem(_ context: TLSContext) -> String? {
    guard let host else { return nil }
    do { try Self.handshakeWithItself(context, host: host) } catch {
      return "TLS connections to this node's host '\(host)' will fail with the certificate "
        + "\(path). A peer would report: \(error)"
    }
    return nil
  }

  /// Loads the files into `context`, unless that would replace a usable certificate with an
  /// unusable one.
  func reload(_ context: TLSContext) throws {
    if let problem = handshakeProblem(try load()), handshakeProblem(context) == nil {
      throw Server.StartError(problem)
    }
    try context.reload(accepting: problem(withName:))
  }

  /// Applies the checks of other nodes, such as the host name and the key usage, in memory.
  private static func handshakeWithItself(_ context: TLSContext, host: String) throws(TLSError) {
    let client = try TLSSession(context, as: .client(host: host))
    let server = try TLSSession(context, as: .server(asksForCertificate: true))
    var records = Bytes()
    // After two round trips, each side has verified the other's certificate.
    for session in [client, server, client, server] {
      _ = try session.handshake(records)
      records = Bytes()
      _ = unsafe session.drainOutput(keptCapacity: 0) {
        records = Bytes(unsafe Array($0))
        return 0
      }
    }
  }
}

extension ServerConfiguration {
  /// Reads `tlsFiles` into `tls`, if there are any. Throws if this node cannot use them.
  package mutating func loadCertificates(log: (String) -> Void) throws {
    guard let certificate = NodeCertificate(self) else { return }
    let context = try certificate.load()
    for warning in certificate.warnings(context) { log(warning) }
    tls = context
  }
}
