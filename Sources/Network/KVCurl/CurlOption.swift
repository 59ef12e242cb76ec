package import KVBase

/// A setting of one request or connection.
package enum CurlOption {
  /// Replaces the default method, which is POST with a body and GET without one.
  case method(String)
  case userAgent(String)
  /// Uses HTTP/1.1 even if the server offers HTTP/2.
  case http1
  /// Limits the time of the whole request.
  case timeout(TimeAmount)
  case connectTimeout(TimeAmount)
  /// Ends a transfer that stays below 1 KiB per second for this long.
  case stallTimeout(seconds: Int)
  /// The path of a PEM file with the only trusted CAs. An empty path selects those of the system.
  case authority(String)
  /// The paths of the client's PEM files. An empty path means that there is none.
  case identity(certificate: String, key: String)
  /// Sends an https request through the proxy that the environment names. Plain http never uses a
  /// proxy, which would see its headers.
  case proxyForTLS
}
