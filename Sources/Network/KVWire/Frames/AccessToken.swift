package import KVBase
internal import KVCommand

/// The secret with which a user authenticates. It never appears in a description or a dump.
package struct AccessToken: Hashable, Sendable, CustomStringConvertible, CustomReflectable {
  package let secret: Bytes

  /// Returns `nil` unless the text has 1 to `AccessLimits.tokenBytes` visible ASCII characters.
  package init?(_ secret: Bytes) {
    guard (1...AccessLimits.tokenBytes).contains(secret.count),
      secret.array.allSatisfy({ (0x21...0x7E).contains($0) })
    else { return nil }
    self.secret = secret.detached()
  }

  private static var delegationPrefix: Bytes { "for:" }

  /// Creates the token with which a node acts for the holder of a certificate. It is not a secret,
  /// and is valid only together with a node's certificate.
  ///
  /// - Parameter issuedMilliseconds: Only nodes of `ClusterVersion.sixth` accept this time.
  package init?(actingFor commonName: String, issuedMilliseconds: UInt64? = nil) {
    let text: String = commonName + (issuedMilliseconds.map { "@\($0)" } ?? "")
    self.init(Bytes(Self.delegationPrefix.array + text.utf8))
  }

  /// The certificate in a token from `init(actingFor:)`. Without a time, it counts as older than
  /// every removal.
  package var actsFor: CertificateIdentity? {
    let prefix = Self.delegationPrefix
    guard secret.hasPrefix(prefix), let text: String = secret[prefix.count..<secret.count].text
    else { return nil }
    let name: Substring = text.prefix { $0 != "@" }
    return CertificateIdentity(
      commonName: String(name), issuedMilliseconds: UInt64(text.dropFirst(name.count + 1)) ?? 0)
  }

  package var description: String { "(token)" }
  package var customMirror: Mirror { Mirror(self, children: []) }
}
