internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVHTTP
internal import KVJSONForms
internal import KVWire

/// Deletes the keys with a prefix, for a limited time in each request.
struct PrefixRoute: Sendable {
  private static let all = Parameter("all", .boolean, "Confirms a deletion without a prefix.")
  static let limit = Parameter(
    Parameter.limit.name, Parameter.limit.schema, "Deletes at most this many keys.")

  static let route = Route(
    "DELETE", "/v1/kv/{keyspace}", name: "deletePrefix",
    "Delete keys with a prefix, for about one second",
    [.keyspace, .prefix, all, limit, .pageToken, .writeLevel],
    replies: [
      .init(
        summary: """
          Some or all keys were deleted. The deletion is not atomic, and needs the permissions to \
          read and write. A prefix that covers locks/ or fences/ releases those locks or resets \
          their guards. In a keyspace of sets, it removes the members of the matching sets.
          """,
        schema: .named("Deleted"))
    ],
    isScan: true
  ) { call in
    let prefix = call.arguments.bytes(.prefix) ?? Bytes()
    guard prefix.count <= Limits.keyBytes else {
      throw Problem.invalid("prefix too long: the limit is \(Limits.keyBytes) bytes")
    }
    guard try call.arguments.flag(all) || !prefix.isEmpty else {
      throw Problem.invalid("the empty prefix matches every key: add all=true to delete them")
    }
    return try await delete(prefix, call, try call.callOptions())
  }

  static func delete(_ prefix: Bytes, _ call: Call, _ options: CallOptions) async throws
    -> HTTPResponse
  {
    var query = try call.page(of: KeyRange(prefix: prefix))
    query.keysOnly = true
    if query.token == firstPage { query.token = nil }
    var options: CallOptions = options
    options.usesCut = false
    let map: ClusterMap = try await call.client.map(call.options().core()).map
    let deletion = BulkDeletion(call.client, options, in: map)
    return try await PrefixRoute(client: call.client, deletion: deletion)
      .run(query, isOnePage: call.arguments.bytes(limit) != nil)
  }

  /// Continues a deletion that has not finished its first page. No page token starts with this
  /// byte. An empty token would end a caller's loop on `next`.
  private static let firstPage = Bytes([0])

  let client: Client
  let deletion: BulkDeletion

  private func run(_ first: ScanQuery, isOnePage: Bool) async throws -> HTTPResponse {
    var query = first
    var deleted = 0
    var more = true
    var isHeld = false
    var failure: KVError?
    var end: ContinuousClock.Instant?
    while more, end.map({ .now < $0 }) ?? true {
      let outcome = await client.perform(.scan(query), deletion.options)
      let time = end ?? .now + APILimits.deletionTime
      end = time
      guard let keys = outcome.scannedKeys else {
        failure = KVError(outcome)
        break
      }
      let atOnce: Int =
        deletion.keepsSiblings ? APILimits.siblingDeletesInFlight : APILimits.deletesInFlight
      let report = await deletion.delete(keys, atOnce: atOnce, within: .time(time))
      deleted += report.deleted + report.partlyDeleted.count
      failure = report.failure
      if report.isHeld { isHeld = true }
      guard report.isComplete else { break }
      query.advance(past: outcome)
      more = query.token != nil
      if isOnePage { break }
    }
    // A rejection means that the request had no effect. After a confirmed delete, it is therefore
    // left to the next request, unless the keyspace is gone and that could reach a successor.
    if let failure, failure.outcome == .unknown || failure.kind == .notFound || deleted == 0 {
      throw failure
    }
    let next = more ? JSON.text((query.token ?? Self.firstPage).hexadecimal) : .null
    let members: [JSON.Member] = [
      .init("deleted", .integer(Int64(deleted))), .init("more", .bool(more)), .init("next", next),
    ]
    return HTTPResponse(json: .object(members + JSONForm.members(isHeld: isHeld)))
  }
}
