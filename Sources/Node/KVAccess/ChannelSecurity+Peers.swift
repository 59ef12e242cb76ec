package import KVBase
package import KVCommand
package import KVNodeContract
package import KVWire

/// Binds the links between nodes to their certificates.
extension ChannelSecurity {
  /// Returns the GOAWAY for an inbound connection that must not carry this HELLO, whatever the
  /// users and roles are.
  func refusal(of hello: Hello, mode: TLSMode, _ map: ClusterMap) -> Goaway? {
    guard isEncrypted || mode != .require else {
      return Goaway(
        .tlsRequired,
        hello.role == .node
          ? "TLS is required, but the connection is plaintext: start the connecting node with "
            + "--certs-dir and --tls-mode prefer or require"
          : "TLS is required, but the connection is plaintext: connect with --certs-dir or "
            + "--ca-file")
    }
    guard hello.role == .client else {
      // `Membership` refuses a removed data directory with a final reason, which stops its node.
      let isBanned: Bool = map.isBanned(hello.directoryID, of: hello.node)
      return mismatch(with: hello.node, isBanned ? Revocations() : map.access.revocations)
    }
    guard hello.token != nil, !isEncrypted, !isLoopback else { return nil }
    return Goaway(
      .tlsRequired,
      "a token was sent without TLS on a connection that is not on loopback: connect with "
        + "--ca-file, and revoke the token")
  }

  /// Returns the GOAWAY for an outbound connection whose other side has not proved to be `node`.
  package func refusal(ofDialed node: NodeID, mode: TLSMode, _ revocations: Revocations) -> Goaway?
  {
    guard isEncrypted || mode == .off || mode == .accept else {
      return Goaway(.tlsRequired, "TLS is required, but the connection is plaintext")
    }
    return mismatch(with: node, revocations)
  }

  private func mismatch(with node: NodeID, _ revocations: Revocations) -> Goaway? {
    guard isEncrypted else { return nil }
    guard subject != .node(node) else { return revocations.failure(of: certificate)?.goaway }
    let presented = subject.map { "the certificate of '\($0.commonName)'" } ?? "no certificate"
    return Goaway(
      Goaway.Reason.unauthenticated,
      "wrong peer certificate: node \(node.rawValue) must present the certificate of "
        + "'\(CertificateSubject.node(node).commonName)', but presented \(presented); check its "
        + "--cert-file and the addresses in --peers")
  }
}
