package import KVBase

/// The owner of a verified certificate, according to its common name.
package enum CertificateSubject: Hashable, Sendable {
  /// The common name is `kvnode-ID`. No user can have such a name.
  case node(NodeID)
  case user(String)

  static var nodePrefix: String { "kvnode-" }

  package init(commonName: String) {
    let id = UInt32(commonName.dropFirst(Self.nodePrefix.count)) ?? 0
    let node = Self.node(NodeID(id))
    self = id > 0 && node.commonName.utf8.elementsEqual(commonName.utf8) ? node : .user(commonName)
  }

  package var commonName: String {
    switch self {
    case .node(let node): Self.nodePrefix + String(node.rawValue)
    case .user(let name): name
    }
  }
}

extension CertificateIdentity {
  package var subject: CertificateSubject { CertificateSubject(commonName: commonName) }
}
