internal import KVBase
internal import KVClient
internal import KVHTTP

/// Grants, reads, renews and revokes leases.
enum LeaseRoutes {
  static let all = [
    grant,
    route("GET", "getLease", "Read the remaining time of a lease") {
      try await $0.timeToLive(of: $1, options: $2)
    },
    route("PUT", "renewLease", "Restart the time to live of a lease") {
      try await $0.renew($1, options: $2)
    },
    route("DELETE", "revokeLease", "End a lease and delete its keys") {
      try await $0.revoke($1, options: $2) ? .zero : nil
    },
  ]

  /// Also the default for locks.
  static let defaultTimeToLive = TimeAmount.seconds(10)

  private static let anchor = Parameter(
    "key", .key, isRequired: true,
    "The lease can hold this key and keys with its hash tag, or any key of a pinned keyspace.")
  private static let lease = Parameter(
    "lease", in: .restOfPath, .key,
    "The lease: NUMBER@KEY. A lease that has ended gives status 404.")
  private static let reply = Route.Reply(
    summary: "The lease and its remaining time. Without ttl, a new lease lasts 10s.",
    schema: .named("Lease"))

  private static let grant = Route(
    "POST", "/v1/leases/{keyspace}", name: "grantLease", "Create a lease",
    [.keyspace, anchor, .timeToLive], replies: [reply]
  ) { call in
    let key = try call.arguments.required(anchor, call.arguments.bytes(anchor))
    let time = Duration.milliseconds((try call.timeToLive() ?? defaultTimeToLive).milliseconds)
    let lease = try await call.client.grantLease(
      for: key.array, timeToLive: time, options: try call.options())
    return response(lease, time)
  }

  /// - Parameter send: Returns the remaining time, or `nil` if the lease had already ended.
  private static func route(
    _ method: String, _ name: String, _ summary: String,
    _ send: @escaping @Sendable (Client, Lease, Options) async throws -> Duration?
  ) -> Route {
    Route(
      method, "/v1/leases/{keyspace}/{lease}", name: name, summary, [.keyspace, lease],
      replies: [reply], isEssential: method != "GET"
    ) { call in
      let given = try call.arguments.required(lease, try call.lease(lease))
      guard let time = try await send(call.client, given, try call.options()) else {
        throw Problem(.notFound, "lease \(given) does not exist: it has expired or was revoked")
      }
      return response(given, time)
    }
  }

  private static func response(_ lease: Lease, _ time: Duration) -> HTTPResponse {
    let milliseconds = TimeAmount(time).milliseconds
    return HTTPResponse(
      json: .object(["lease": .text(lease.description), "ttl_ms": .unsigned(milliseconds)]))
  }
}
