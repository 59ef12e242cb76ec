internal import KVCommandLine
internal import KVCurl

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
    // The message omits the URL, which may contain a password.
    guard ["redis://", "rediss://"].contains(where: text.hasPrefix),
      !text.contains(where: { $0 == "?" || $0 == "#" }),
      let url = URLParts(text), let host = url.host, let path = url.path?.dropFirst(),
      let database = path.isEmpty ? 0 : Int(path), (0..<Self.databases).contains(database)
    else {
      throw UsageError(
        "invalid URL: expected redis[s]://[USER:PASSWORD@]HOST[:PORT][/DATABASE], with a database"
          + " from 0 to \(Self.databases - 1)")
    }
    usesTLS = text.hasPrefix("rediss")
    address = "\(host):\(url.port ?? "6379")"
    self.database = database
    user = url.user
    password = url.password
  }
}
