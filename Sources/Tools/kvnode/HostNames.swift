import KVCommand
import KVCommandLine
import KVHTTP
import KVLoop
import KVTLS
import KVText
import KVWire

/// The flags of `kvnode` for the names by which clients reach its ports.
struct HostNames {
  static let flags = [
    Flag(
      "redis-advertise", value: "HOST:PORT",
      "address that Sentinel clients get for this node (default: the address of --redis)"),
    Flag(
      "etcd-advertise-url", value: "URL[=KEYSPACE]", repeats: true,
      "client URL that MemberList reports for this node, such as http://db1.example.com:2379."
        + " KEYSPACE defaults to that of the first --etcd (default: the addresses of --etcd)"),
    Flag(
      "allow-host", value: "NAME", repeats: true,
      "further DNS name, such as a load balancer's, that the dashboard, the HTTP API and etcd's"
        + " JSON gateway accept without TLS or a token. The node always accepts the names in its"
        + " own addresses"),
  ]

  private(set) var advertised: [EtcdURL] = []
  private(set) var redis: HostPort?
  private var allowed: [String] = []

  /// `keyspaces` are those of the etcd ports.
  init(_ settings: Settings, keyspaces: [String]) throws(UsageError) {
    if let text = settings.text("redis-advertise"), !text.isEmpty {
      guard let address = Self.address(text), !MemberRecord.isWildcard(text) else {
        throw settings.invalidValue("redis-advertise", "a HOST:PORT to which clients can connect")
      }
      redis = address
    }
    for name in settings.texts("allow-host") {
      guard Self.isName(name) else {
        throw UsageError(
          "--allow-host: '\(name.escaped)' is not a DNS name: write it without a scheme, a port or"
            + " a wildcard")
      }
      allowed.append(name)
    }
    for text in settings.texts("etcd-advertise-url") {
      let subject = "--etcd-advertise-url: '\(text.escaped)'"
      let parts = text.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      let url = String(parts[0].dropLast(parts[0].hasSuffix("/") ? 1 : 0))
      guard let host = Self.host(of: url) else {
        throw UsageError("\(subject) is invalid: write http://HOST:PORT or https://HOST:PORT")
      }
      guard let keyspace = parts.count == 2 ? String(parts[1]) : keyspaces.first,
        keyspaces.contains(keyspace)
      else { throw UsageError("\(subject) needs an etcd port that serves its keyspace") }
      advertised.append(EtcdURL(keyspace: keyspace, url: url))
      allowed.append(host)
    }
  }

  /// The names that `BrowserGuard` accepts for a node with these addresses.
  func accepted(by addresses: [String]) -> Set<String> {
    let own = addresses.compactMap { HostPort(parsing: $0)?.host }
    return Set((own + allowed).map { BrowserGuard.canonical($0[...]) })
  }

  private static func host(of url: String) -> String? {
    guard let scheme = ["http://", "https://"].first(where: url.hasPrefix) else { return nil }
    return address(String(url.dropFirst(scheme.count)))?.host
  }

  private static func address(_ text: String) -> HostPort? {
    guard let address = HostPort(parsing: text), address.port != 0,
      isName(address.host) || IPAddress(address.host) != nil
    else { return nil }
    return address
  }

  static func isName(_ text: String) -> Bool {
    (1...254).contains(text.utf8.count) && !text.hasPrefix(".")
      && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) }
  }
}
