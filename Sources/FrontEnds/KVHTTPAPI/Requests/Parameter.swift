internal import KVBase
internal import KVCommandLine

/// A parameter in the path, the query or a header.
struct Parameter: Sendable {
  enum Place {
    case path
    /// The last parameter of a path, which may contain slashes.
    case restOfPath
    case query
    case header
  }

  let name: String
  let place: Place
  let schema: Schema
  let summary: String
  let isRequired: Bool
  /// The name under which `HTTPRequest` has a header.
  let lowercaseName: String

  init(
    _ name: String, in place: Place = .query, _ schema: Schema, isRequired: Bool = false,
    _ summary: String
  ) {
    self.name = name
    self.place = place
    self.schema = schema
    self.summary = summary
    self.isRequired = isRequired || place == .path || place == .restOfPath
    lowercaseName = name.lowercased()
  }

  /// Creates an optional string parameter.
  init(_ name: String, in place: Place = .query, _ summary: String) {
    self.init(name, in: place, .string, summary)
  }
}

/// The parameters that several groups of routes have.
extension Parameter {
  static let keyspace = Parameter("keyspace", in: .path, .keyspaceName, "The keyspace.")
  static let key = Parameter("key", in: .restOfPath, .key, "The key: 1 to 4,096 bytes.")
  static let timeout = Parameter(
    "timeout", .duration, "The time limit of a call to the cluster: 5s by default, at most 10s.")
  static let traceparent = Parameter(
    "traceparent", in: .header, "The W3C trace to which the request belongs.")
  static let readLevel = Parameter(
    "consistency", .choice(Levels.reads.map(\.name)), "The level, if not the keyspace's default.")
  static let writeLevel = Parameter(
    "consistency", .choice(Levels.writes.map(\.name)), "The level, if not the keyspace's default.")
  static let maximumAge = Parameter(
    "max_age", .duration, "At level stale, the maximum lag of the replica.")
  static let session = Parameter(
    "KV-Session", in: .header, "The session token of the previous response, or 'new'.")
  static let reads: [Parameter] = [.readLevel, .maximumAge, .session]

  static let timeToLive = Parameter("ttl", .duration, "The time to live.")
  static let fence = Parameter(
    "fence", "NAME=TOKEN of a lock. The write fails if a later holder has written the key.")
  static let wait = Parameter("wait", .duration, "How long to wait: 0 by default, at most 15s.")
  static let idempotencyKey = Parameter(
    "Idempotency-Key", in: .header, "The saga's ID, of up to 128 bytes. An ID starts one saga.")

  static let prefix = Parameter("prefix", "Selects the keys that start with this prefix.")
  static let from = Parameter("from", "The inclusive start of the range, instead of a prefix.")
  static let to = Parameter("to", "The exclusive end of the range, instead of a prefix.")
  static let limit = Parameter(
    "limit", .integer(1...Int64(Limits.pageRecords)), "The size of the page: 256 by default.")
  static let revision = Parameter(
    "revision", .integer(0...Int64.max),
    "In a history keyspace, reads at this revision. 0 is the current one.")
  static let pageToken = Parameter("token", "The field 'next' of the previous page.")
}
