internal import KVBase
internal import KVCommand
package import KVLoop
internal import KVNodeContract
internal import KVWire

/// Keeps plaintext on loopback, unless the operator passes `--insecure`.
///
/// Authentication does not lift the rule, because it does not apply to a plaintext peer. The rule
/// covers an HTTP port without the API too, because the dashboard shows names and addresses.
package struct PlaintextRule {
  private let configuration: ServerConfiguration
  private var security: SecuritySettings { configuration.node.security }

  package init(_ configuration: ServerConfiguration) { self.configuration = configuration }

  /// `host` must be numeric, or `localhost`.
  static func isLoopback(_ host: String) -> Bool {
    host.hasPrefix("127.") || host.hasPrefix("::ffff:127.") || host == "::1" || host == "localhost"
  }

  /// Throws if a port would accept plaintext from other machines. `bound` is its numeric address.
  package func check(_ port: String, on bound: HostPort) throws(Server.StartError) {
    guard security.mode != .require, !security.isInsecure, !Self.isLoopback(bound.host) else {
      return
    }
    throw refusal("\(port) would accept plaintext beyond loopback, on \(bound)")
  }

  /// Throws if the node would connect in plaintext to a peer that its settings place on another
  /// machine.
  func checkPeers() throws(Server.StartError) {
    guard security.mode == .off || security.mode == .accept, !security.isInsecure else { return }
    let node = configuration.node
    let members = node.members.filter { member in
      member.node != node.node && !node.peerAddresses.contains { $0.node == member.node }
    }
    let addresses =
      configuration.contacts + node.peerAddresses.map(\.address) + members.map(\.address)
    guard let remote = addresses.first(where: Self.leavesLoopback) else { return }
    throw refusal("this node would send plaintext beyond loopback, to its peer at \(remote)")
  }

  /// A name that does not resolve yet may lead anywhere.
  private static func leavesLoopback(_ address: String) -> Bool {
    guard let host = HostPort(parsing: address)?.host, !MemberRecord.isWildcard(address) else {
      return false
    }
    let local = try? Listener.numericAddress(of: HostPort(host: host, port: 0))
    return local.map { !isLoopback($0.host) } ?? true
  }

  private func refusal(_ condition: String) -> Server.StartError {
    let remedy =
      security.mode == .off
      ? "Create certificates with 'kvctl certs init' and pass --certs-dir. To accept the risk, or "
        + "to keep an existing plaintext cluster running, pass --insecure or set "
        + "KVNODE_INSECURE=true"
      : "Use --tls-mode require, or pass --insecure until the cluster has moved to TLS"
    return Server.StartError("\(condition), which exposes the cluster to the network. \(remedy)")
  }
}
