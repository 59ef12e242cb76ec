package import KVBase
package import KVCommand
package import KVWire

/// The part of a node's configuration that concerns TLS and authentication.
package struct SecuritySettings: Sendable {
  package var mode = TLSMode.off
  /// Whether the operator accepts plaintext beyond loopback, and TLS without authentication.
  package var isInsecure = false
  /// Computes SHA-256, for which the core has no library. Without it, no token is valid.
  package var sha256: (@Sendable (Bytes) -> Bytes)?
  /// The only user of a cluster that this node creates in the mode `require`.
  package var firstAdministrator: String = Role.admin

  package init() {}

  /// Whether the node enforces authentication even if the cluster's access table does not.
  package var demandsCredentials: Bool { mode == .require && !isInsecure }
}

/// The protection of a connection, as the driver reports it.
package struct ChannelSecurity: Hashable, Sendable {
  package var isEncrypted: Bool
  /// Whether the other side has a loopback address.
  package var isLoopback: Bool
  /// The other side's verified certificate, or `nil` if it sent none.
  package var certificate: CertificateIdentity?

  package init(
    isEncrypted: Bool = false, isLoopback: Bool = false, certificate: CertificateIdentity? = nil
  ) {
    self.isEncrypted = isEncrypted
    self.isLoopback = isLoopback
    self.certificate = certificate
  }

  package var subject: CertificateSubject? { certificate?.subject }
}
