internal import JepsenSupport
internal import KVBase
internal import KVCertificates
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVTLS
internal import KVWire

/// The certificates and the token of a test cluster with TLS. The harness administers the cluster
/// with the certificate of `admin`. The workload's clients have a token, which is never written to
/// a file.
struct KVCredentials: Sendable {
  private static let userName = "workload"

  let directory: String
  let admin: Client.Security
  let workload: Client.Security
  private let token: TokenRecord

  /// Creates a CA and the certificates of all nodes, including those that join later. The proxies
  /// have the same IP address as the nodes, so the certificates are also valid through them.
  init(_ layout: Layout) throws {
    directory = layout.certificates
    let host = try CertificateHost(parsing: "127.0.0.1")
    try CertificateDirectory.create(
      directory, nodes: (1...layout.nodes).map { (NodeID(UInt32($0)), [host]) })
    let secret = "kvt_" + Crypto.randomBytes(32).hexadecimal
    token = TokenRecord(hash: Crypto.sha256(Bytes(secret)))
    admin = try Client.Security(certificateDirectory: directory, user: Role.admin)
    workload = try Client.Security(certificateDirectory: directory, token: secret)
  }

  /// Creates the workload's user, who can only read and write `keyspaces`, and waits until the
  /// initial nodes know it.
  func addUser(of keyspaces: [String], on nodes: Int, by members: KVMembers) async throws {
    let deadline = ContinuousClock.now + LocalCluster.healthTimeout
    func wait(for what: String) async throws {
      guard ContinuousClock.now < deadline else { throw SystemProblem("timed out before \(what)") }
      try await Task.sleep(for: HarnessLimits.poll)
    }
    var ids: [KeyspaceID] = []
    while true {
      ids = await members.map()?.keyspaces.filter { keyspaces.contains($0.name) }.map(\.id) ?? []
      if ids.count == keyspaces.count { break }
      try await wait(for: "the cluster map listed all keyspaces")
    }
    var user = User(name: Self.userName, tokens: [token])
    user.grants = ids.flatMap { [Grant(.read, $0), Grant(.write, $0)] }
    try await members.change(.access(.addUser(user)))
    for node in 1...nodes {
      while try await !isUserKnown(on: node, members.admin()) {
        try await wait(for: "node \(node) learned the user \(Self.userName)")
      }
    }
  }

  private func isUserKnown(on node: Int, _ client: Client) async throws -> Bool {
    let outcome = await client.perform(.access(NodeID(UInt32(node)), .everyone), CallOptions())
    guard case .access(let report) = outcome else { throw KVError(outcome) }
    // A cluster that is open to everyone would pass the run without testing any permission.
    guard report.mode == .require, report.table.isEnabled else {
      throw SystemProblem("node \(node) does not require TLS and authentication")
    }
    return report.table.user(Self.userName) != nil
  }
}

extension KVSystem {
  /// Certificates are valid from this long before their creation. A node whose clock is set back
  /// further would refuse all of them.
  package static var backdatingMilliseconds: Int { CertificateDirectory.backdatingSeconds * 1000 }
}
