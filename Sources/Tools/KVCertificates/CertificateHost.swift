internal import Glibc
internal import KVTLS

/// A host name or an IP address for which a node's certificate is valid.
package struct CertificateHost: Hashable, Sendable, CustomStringConvertible {
  /// A name in lower case, or an address in its canonical form.
  package let description: String
  private let isAddress: Bool

  /// Every node certificate includes these, for local clients and forwarded ports. They let one
  /// node answer for another only on the client's own machine, and never to a peer, because peers
  /// also check the node ID in the certificate.
  static let loopback = [
    CertificateHost(name: "localhost"), CertificateHost(address: [127, 0, 0, 1]),
    CertificateHost(address: Array(repeating: 0, count: 15) + [1]),
  ].compactMap { $0 }

  /// Parses `HOST` or `HOST:PORT`. An IPv6 address needs brackets only if a port follows it.
  package init(parsing text: String) throws(CertificateError) {
    let host = Self.withoutPort(text)
    let address = IPAddress(host)?.bytes
    guard host != "*", address?.allSatisfy({ $0 == 0 }) != true else {
      throw CertificateError(
        .invalid,
        "'\(text)' is a wildcard address: give the name or address at which other nodes and"
          + " clients reach the node")
    }
    guard let parsed = address.map(CertificateHost.init(address:)) ?? CertificateHost(name: host)
    else {
      throw CertificateError(
        .invalid,
        "'\(text)' is not a host name or an IP address: write it like kv1.example.com, 10.0.0.1 or"
          + " [fd00::1], with or without a port")
    }
    self = parsed
  }

  /// Returns `nil` unless `name` is a DNS name. Underscores are accepted, because containers often
  /// have them in their names.
  init?(name: String) {
    let name = name.hasSuffix(".") ? String(name.dropLast()) : name
    let labels = name.split(separator: ".", omittingEmptySubsequences: false)
    func isValid(_ label: Substring) -> Bool {
      (1...63).contains(label.utf8.count)
        && label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
    }
    // A numeric last label indicates a mistyped IP address.
    guard name.utf8.count <= 253, labels.allSatisfy(isValid),
      labels.last?.allSatisfy(\.isNumber) == false
    else { return nil }
    description = name.lowercased()
    isAddress = false
  }

  /// Returns `nil` unless `address` has the 4 bytes of IPv4 or the 16 bytes of IPv6.
  init?(address: [UInt8]) {
    var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
    let family = address.count == 4 ? AF_INET : AF_INET6
    guard [4, 16].contains(address.count),
      unsafe inet_ntop(family, address, &text, socklen_t(INET6_ADDRSTRLEN)) != nil
    else { return nil }
    let bytes = text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
    description = String(decoding: bytes, as: UTF8.self)
    isAddress = true
  }

  /// The entry of a `subjectAltName` extension in the syntax of x509v3_config(5).
  var alternativeName: String { (isAddress ? "IP:" : "DNS:") + description }

  private static func withoutPort(_ text: String) -> String {
    var host = text[...]
    if let colon = host.lastIndex(of: ":"), UInt16(host[colon...].dropFirst()) != nil,
      host[..<colon].hasSuffix("]") || !host[..<colon].contains(":")
    {
      host = host[..<colon]
    }
    return String(host.hasPrefix("[") && host.hasSuffix("]") ? host.dropFirst().dropLast() : host)
  }
}
