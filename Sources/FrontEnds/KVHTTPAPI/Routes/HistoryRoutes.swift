internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVHTTP
internal import KVJSONForms

/// The revisions of history keyspaces.
enum HistoryRoutes {
  static let all = [revisions, compact, changes]

  private static let floor = Parameter(
    "revision", .integer(1...Int64.max), isRequired: true, "The oldest revision to keep.")
  private static let through = Parameter(
    "revision", Parameter.revision.schema, "Starts at this revision instead of the current one.")
  static let header = Parameter(
    "KV-Revision", in: .header, .integer(), "With revision, the revision that wrote the value.")
  private static let range = Route.Reply(
    summary: "The current revision and the floor.", schema: .named("Revisions"))

  private static let revisions = Route(
    "GET", "/v1/revisions/{keyspace}", name: "getRevision", "Read the revision of a keyspace",
    [.keyspace], replies: [range]
  ) { call in
    HTTPResponse(json: try await call.history().revisions().json)
  }

  private static let compact = Route(
    "POST", "/v1/revisions/{keyspace}/compact", name: "compactHistory",
    "Discard the history before a revision", [.keyspace, floor], replies: [range]
  ) { call in
    let revision = try call.arguments.required(floor, try call.revision())
    return HTTPResponse(json: try await call.history().compact(to: revision).json)
  }

  private static let changes = Route(
    "GET", "/v1/history/{keyspace}/{key}", name: "getHistory", "Read one page of a key's changes",
    [.keyspace, .key, through, .limit],
    replies: [.init(summary: "The retained changes, newest first.", schema: .named("Changes"))],
    isScan: true
  ) { call in
    let page = try await call.history().changes(
      of: call.key, through: try call.revision() ?? 0, limit: try call.pageSize())
    let changes = page.changes.map { Call.form.json($0, token: nil) }
    let next = page.next.map { JSON.integer($0) } ?? .null
    return try await HTTPResponse(
      records: .object(["changes": .array(changes), "next": next]), for: call)
  }

  /// Serves the route `get` at a revision.
  static func get(_ call: Call, at revision: Int64) async throws -> HTTPResponse {
    let page = try await call.history().get(call.key, at: revision)
    var headers = call.sessionHeaders(after: .record(nil, page.receipt), try call.callOptions())
    guard let record = page.records.first else {
      var problem = Problem(.keyNotFound, "the key does not exist at revision \(page.revision)")
      problem.headers = headers
      throw problem
    }
    headers += BrowserGuard.headers + [(header.name, "\(record.revision)")]
    return HTTPResponse(type: "application/octet-stream", headers: headers, body: record.value)
  }

  /// Serves the route `scan` at a revision.
  static func scan(_ call: Call, _ query: ScanQuery, at revision: Int64) async throws -> JSON {
    let page = try await call.history().page(query, at: revision)
    let records = page.records.map { JSON.object(Call.form.members($0, keysOnly: query.keysOnly)) }
    let next = page.next.map { JSON.text($0.hexadecimal) } ?? .null
    return .object(["records": .array(records), "next": next, "revision": .integer(page.revision)])
  }
}

extension Call {
  fileprivate func history() throws(Problem) -> HistoryCalls {
    HistoryCalls(client, try callOptions())
  }
}
