internal import CCurl
internal import KVCommandLine

/// An address of the form `redis[s]://[[USER][:PASSWORD]@]HOST[:PORT][/DATABASE]`.
struct RedisURL {
  /// The number of databases that the Redis port serves.
  static let databases = 16

  let usesTLS: Bool
  /// The host and the port.
  let address: String
  let database: Int
  var user: String?
  var password: String?

  init(_ text: String) throws(UsageError) {
    let url = unsafe curl_url()
    defer { unsafe curl_url_cleanup(url) }
    func part(_ name: CURLUPart) -> String? {
      var found: UnsafeMutablePointer<CChar>?
      defer { unsafe curl_free(found) }
      guard unsafe curl_url_get(url, name, &found, UInt32(CURLU_URLDECODE)) == CURLUE_OK,
        let start = unsafe found, unsafe start.pointee != 0
      else { return nil }
      return unsafe String(cString: start)
    }
    // The message omits the URL, which may contain a password.
    guard ["redis://", "rediss://"].contains(where: text.hasPrefix),
      !text.contains(where: { $0 == "?" || $0 == "#" }),
      unsafe curl_url_set(url, CURLUPART_URL, text, UInt32(CURLU_NON_SUPPORT_SCHEME)) == CURLUE_OK,
      let host = part(CURLUPART_HOST), let path = part(CURLUPART_PATH)?.dropFirst(),
      let database = path.isEmpty ? 0 : Int(path), (0..<Self.databases).contains(database)
    else {
      throw UsageError(
        "invalid URL: expected redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE], with a database"
          + " from 0 to \(Self.databases - 1)")
    }
    (usesTLS, self.database) = (text.hasPrefix("rediss"), database)
    address = "\(host):\(part(CURLUPART_PORT) ?? "6379")"
    (user, password) = (part(CURLUPART_USER), part(CURLUPART_PASSWORD))
  }
}
