internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVHTTP
internal import KVLeaderless
internal import KVWire

/// Deletes the keys with a prefix one by one, for a limited time in each request.
struct PrefixRoute: Sendable {
  private static let all = Parameter("all", .boolean, "Confirms a deletion without a prefix.")
  private static let limit = Parameter(
    Parameter.limit.name, Parameter.limit.schema, "Deletes at most this many keys.")

  static let route = Route(
    "DELETE", "/v1/kv/{keyspace}", name: "deletePrefix",
    "Delete keys with a prefix, for about one second",
    [.keyspace, .prefix, all, limit, .pageToken, .writeLevel],
    replies: [.init(summary: "Some or all keys were deleted.", schema: .named("Deleted"))],
    isScan: true
  ) { call in
    let prefix = call.arguments.bytes(.prefix) ?? Bytes()
    guard prefix.count <= Limits.keyBytes else {
      throw Problem.invalid("prefix too long: the limit is \(Limits.keyBytes) bytes")
    }
    guard try call.arguments.flag(all) || !prefix.isEmpty else {
      throw Problem.invalid("the empty prefix matches every key: add all=true to delete them")
    }
    var query = try call.page(of: KeyRange(prefix: prefix))
    query.keysOnly = true
    if query.token == firstPage { query.token = nil }
    let options = try call.callOptions()
    let keyspace = try await call.client.map(call.options().core()).map.keyspace(
      named: options.keyspace)
    let deletion = PrefixRoute(
      client: call.client, options: options,
      keepsSiblings: keyspace.map { $0.mode == .ap && $0.apSettings.conflict == .siblings } ?? true)
    return try await deletion.run(query, isOnePage: call.arguments.bytes(limit) != nil)
  }

  /// Continues a deletion that has not finished its first page. No page token starts with this
  /// byte. An empty token would end a caller's loop on `next`.
  private static let firstPage = Bytes([0])

  /// The result for a key or a page.
  private struct Progress {
    var deleted = 0
    var isComplete = true
    var failure: KVError?
  }

  let client: Client
  let options: CallOptions
  /// It is also true if the keyspace is too new for the cluster map, which only costs reads.
  let keepsSiblings: Bool

  private func run(_ first: ScanQuery, isOnePage: Bool) async throws -> HTTPResponse {
    var (query, total, more) = (first, Progress(), true)
    var end: ContinuousClock.Instant?
    while more, total.isComplete, end.map({ .now < $0 }) ?? true {
      let outcome = await client.perform(.scan(query), options)
      let time = end ?? .now + APILimits.deletionTime
      end = time
      switch outcome {
      case .page(let page): await delete(page.records.map(\.key), until: time, &total)
      case .keyPage(let page):
        let keys = page.records.filter { !$0.found.values.isEmpty }.map(\.key)
        await delete(keys, until: time, &total)
      default: (total.isComplete, total.failure) = (false, KVError(outcome))
      }
      guard total.isComplete else { break }
      query.advance(past: outcome)
      more = query.token != nil
      if isOnePage { break }
    }
    // A rejection means that the request had no effect. After a confirmed delete, it is therefore
    // left to the next request.
    if let failure = total.failure, failure.outcome == .unknown || total.deleted == 0 {
      throw failure
    }
    let next = more ? JSON.text((query.token ?? Self.firstPage).hexadecimal) : .null
    return HTTPResponse(
      json: .object(["deleted": .integer(Int64(total.deleted)), "more": .bool(more), "next": next]))
  }

  /// Starts no further delete after a failure or after `end`, and waits for those in flight.
  private func delete(
    _ keys: [Bytes], until end: ContinuousClock.Instant, _ total: inout Progress
  ) async {
    var rest = keys[...]
    let width = keepsSiblings ? APILimits.batchStepKeys : APILimits.deletesInFlight
    await withTaskGroup(of: Progress.self) { group in
      for key in rest.prefix(width) { group.addTask { await delete(key, until: end) } }
      rest = rest.dropFirst(width)
      for await one in group {
        total.deleted += one.deleted
        if !one.isComplete { total.isComplete = false }
        if total.failure?.outcome != .unknown { total.failure = one.failure ?? total.failure }
        guard total.isComplete, .now < end, let key = rest.popFirst() else { continue }
        group.addTask { await delete(key, until: end) }
      }
    }
    if !rest.isEmpty { total.isComplete = false }
  }

  private func delete(_ key: Bytes, until end: ContinuousClock.Instant) async -> Progress {
    var (options, progress) = (options, Progress())
    repeat {
      var siblings = 0
      if keepsSiblings {
        switch await client.perform(.get(key: key), self.options) {
        case .values(let found, _):
          guard !found.values.isEmpty else { return progress }
          (siblings, options.context) = (
            found.values.count, found.context.isEmpty ? nil : found.context
          )
        case .record: break
        case let outcome:
          return Progress(deleted: progress.deleted, isComplete: false, failure: KVError(outcome))
        }
      }
      switch await client.perform(.mutate(key: key, .delete(condition: .always)), options) {
      case .applied(.deleted(let existed, _), _): progress.deleted = existed ? 1 : 0
      case .stored: progress.deleted = 1
      case let outcome:
        return Progress(deleted: progress.deleted, isComplete: false, failure: KVError(outcome))
      }
      // A read returns a limited number of siblings, so a key with several may have more.
      if siblings < 2 { return progress }
    } while .now < end
    progress.isComplete = false
    return progress
  }
}
