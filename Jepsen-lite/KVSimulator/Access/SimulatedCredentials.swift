import KVBase
import KVCommand
internal import KVNodeContract
import KVWire

/// The certificates and tokens of a run with access control. The simulator runs no TLS: it reports
/// the certificate that a handshake would have verified.
enum SimulatedCredentials {
  /// The user of the workload's clients.
  static let workloadUser = "app"
  /// The users whose access changes during the run. Each name is also a key prefix.
  static let guests = ["guest1", "guest2"]
  /// No user is ever granted this key prefix.
  static let forbiddenPrefix = "forbidden"

  static var settings: SecuritySettings {
    var settings = SecuritySettings()
    settings.mode = .require
    settings.sha256 = hash
    return settings
  }

  /// A non-cryptographic substitute for SHA-256.
  @Sendable static func hash(_ bytes: Bytes) -> Bytes {
    var random = SeededRandom(seed: XXH3.hash(bytes))
    var writer = ByteWriter()
    for _ in 0..<4 { writer.append(random.next()) }
    return writer.take()
  }

  static func secret(_ number: UInt64, of user: String) -> Bytes { Bytes("kvt_\(user)_\(number)") }

  /// Returns the token of a workload client. Every second client uses a certificate instead.
  static func token(ofClient index: Int) -> AccessToken? {
    index % 2 == 0 ? nil : AccessToken(secret(0, of: workloadUser))
  }

  /// Describes a connection whose other side is `endpoint`. `GuestClient` always presents the first
  /// guest's certificate, which must be ignored if it also sends a token.
  static func channel(to endpoint: Int, _ profile: SimulationProfile) -> ChannelSecurity {
    let client = endpoint - profile.nodes
    let subject: CertificateSubject? =
      switch client {
      case ..<0: .node(NodeID(UInt32(endpoint + 1)))
      case profile.workload.clients: .user(guests[0])
      default: token(ofClient: client) == nil ? .user(workloadUser) : nil
      }
    // A user's certificate is older than every removal. A node gets a new one whenever it joins.
    let certificate: CertificateIdentity? = subject.map {
      CertificateIdentity(commonName: $0.commonName, issuedMilliseconds: client < 0 ? .max : 0)
    }
    return ChannelSecurity(isEncrypted: true, certificate: certificate)
  }
}
