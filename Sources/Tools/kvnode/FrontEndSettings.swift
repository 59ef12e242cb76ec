import KVCommand
import KVCommandLine
import KVFrontEnd
import KVHTTP
import KVRedis

/// The flags of `kvnode` for the HTTP API and the Redis port.
struct FrontEndSettings {
  static let flags = [
    Flag("http-api", "also serve the HTTP/JSON API for keys and values on the --http port"),
    Flag(
      "redis", value: "HOST:PORT",
      "address for Redis clients, by convention the node's port plus 2000 (default: no Redis"
        + " port)"),
    Flag(
      "redis-keyspace", value: "NAME", default: "redis",
      "keyspace of Redis database 0; database N uses NAME-N. A missing one is created at its first"
        + " use, as a pinned cp keyspace"),
  ]

  let servesHTTPAPI: Bool
  /// The address of the Redis port as `host:port`, or `nil` if there is none.
  let redis: String?
  let redisKeyspace: String

  init(_ settings: Settings) throws(UsageError) {
    servesHTTPAPI = settings.isOn("http-api")
    redis = try NodeSettings.optionalAddress(settings, "redis")
    redisKeyspace = settings.text("redis-keyspace") ?? "redis"
    // The name must leave room for the suffix of the last database.
    guard !redisKeyspace.isEmpty, KeyspaceDescriptor.problem(withName: redisKeyspace + "-15") == nil
    else {
      throw settings.invalidValue(
        "redis-keyspace", "1 to 61 ASCII letters, digits, '-', '_' or '.'")
    }
  }

  /// Checks the settings against the node's other addresses.
  func check(listen: String, http: String?) throws(UsageError) {
    if servesHTTPAPI, http == nil { throw UsageError("--http-api needs --http HOST:PORT") }
    if let redis, redis == listen || redis == http {
      let other = redis == listen ? "listen" : "HTTP"
      throw UsageError("--redis \(redis) is the node's \(other) address: choose another port")
    }
  }

  var isEnabled: Bool { servesHTTPAPI || redis != nil }

  /// The file descriptors that the front ends need in addition to those of `--http`.
  var descriptors: Int {
    let http = HTTPLimits()
    let api = http.descriptors(hasService: servesHTTPAPI) - http.descriptors(hasService: false)
    return api + (redis == nil ? 0 : RedisLimits().descriptors)
      + (isEnabled ? FrontEnd.descriptors : 0)
  }
}
