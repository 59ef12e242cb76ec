package import KVBase
internal import KVCurl

/// The address of an etcd member, and the credentials for it.
package struct EtcdEndpoint {
  let url: String
  /// The time limit of each request.
  let timeout: TimeAmount
  /// The paths of PEM files. An empty path means that there is none.
  package var authorityFile = ""
  package var certificateFile = ""
  package var keyFile = ""
  package var user: (name: String, password: String)?

  package var usesTLS: Bool { url.hasPrefix("https") }

  /// Returns `nil` unless `url` has only the scheme http or https, a host and optionally a port.
  package init?(url: String, timeout: TimeAmount) {
    let url = url.hasSuffix("/") ? String(url.dropLast()) : url
    guard let scheme = ["http://", "https://"].first(where: url.hasPrefix),
      !url.utf8.dropFirst(scheme.count).contains(where: { "/?#@".utf8.contains($0) }),
      URLParts(url) != nil
    else { return nil }
    self.url = url
    self.timeout = timeout
  }
}
