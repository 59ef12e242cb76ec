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
  package init?(actingFor commonName: String) {
    self.init(Bytes(Self.delegationPrefix.array + commonName.utf8))
  }

  /// The common name in a token from `init(actingFor:)`.
  package var actsFor: String? {
    let prefix = Self.delegationPrefix
    return secret.hasPrefix(prefix) ? secret[prefix.count..<secret.count].text : nil
  }

  package var description: String { "(token)" }
  package var customMirror: Mirror { Mirror(self, children: []) }
}
