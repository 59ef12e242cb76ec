internal import Glibc

/// A host that is written as a number. Different spellings of one address are equal.
package struct IPAddress: Hashable, Sendable {
  /// The 4 bytes of IPv4 or the 16 bytes of IPv6.
  package let bytes: [UInt8]

  /// Returns `nil` for a host name. The zone of a link-local address is ignored, because it has a
  /// meaning only on one machine.
  package init?(_ host: String) {
    var parsed = [UInt8](repeating: 0, count: 16)
    if unsafe inet_pton(AF_INET, host, &parsed) == 1 {
      bytes = Array(parsed.prefix(4))
    } else if unsafe inet_pton(AF_INET6, String(host.prefix { $0 != "%" }), &parsed) == 1 {
      bytes = parsed
    } else {
      return nil
    }
  }
}
