internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVHTTP
internal import KVJSONForms
internal import KVLeaderless
internal import KVWire

/// Scans and batch reads.
enum ListRoutes {
  static let all = [scan, batchGet]

  private static let descending = Parameter("descending", .boolean, "Reverses the key order.")
  private static let keysOnly = Parameter("keys_only", .boolean, "Omits the values.")
  private static let atomic = Parameter(
    "atomic", .boolean,
    """
    Reads one snapshot of a cp keyspace: up to 128 keys, or a range of up to 1,024 records. A scan \
    then has a single page, and fails for a larger range unless it has a limit.
    """)

  private static let scan = Route(
    "GET", "/v1/kv/{keyspace}", name: "scan", "Read one page of a key range",
    [.keyspace, .prefix, .from, .to, .limit, .pageToken, descending, keysOnly, .revision, atomic]
      + Parameter.reads,
    replies: [
      .init(
        summary: """
          The records in key order. The pages together show each transaction completely or not at \
          all, but are not a snapshot. In a keyspace of sets, each member is a record with the \
          set's key as its key and the member as its value.
          """,
        schema: .named("Page"))
    ],
    isScan: true
  ) { call in
    var query = try call.page(of: try call.range())
    query.descending = try call.arguments.flag(descending)
    query.keysOnly = try call.arguments.flag(keysOnly)
    if try call.arguments.flag(atomic) { return try await scanAtomically(query, call) }
    if let revision = try call.revision() {
      let page = try await HistoryRoutes.scan(call, query, at: revision)
      return try await HTTPResponse(records: page, for: call)
    }
    let outcome = await call.client.perform(.scan(query), try call.callOptions())
    let records: [JSON]
    switch outcome {
    case .page(let page):
      records = page.records.map {
        .object(Call.form.members($0.key, $0.record, keysOnly: query.keysOnly))
      }
    case .keyPage(let page):
      records = page.shownRecords.filter { !$0.found.values.isEmpty }
        .map { json($0.key, $0.found, keysOnly: query.keysOnly) }
    default: throw KVError(outcome, of: query)
    }
    query.advance(past: outcome)
    let next = query.token.map { JSON.text($0.hexadecimal) } ?? .null
    return try await HTTPResponse(
      records: .object(["records": .array(records), "next": next]), for: call)
  }

  private static func scanAtomically(_ query: ScanQuery, _ call: Call) async throws -> HTTPResponse
  {
    guard try call.revision() == nil else {
      throw Problem.invalid("atomic cannot be used with revision")
    }
    let limit = call.arguments.bytes(.limit) == nil ? nil : query.limit
    let found = try await call.client.readAtomically(query, limit: limit, try call.callOptions())
    let records = found.records.map {
      JSON.object(Call.form.members($0.key, $0.record, keysOnly: query.keysOnly))
    }
    let page = JSON.object(["records": .array(records), "next": .null, "more": .bool(found.more)])
    return try await HTTPResponse(records: page, for: call)
  }

  private static let batchGet = Route(
    "POST", "/v1/batch-get/{keyspace}", name: "batchGet", "Read several keys",
    [.keyspace, atomic] + Parameter.reads,
    body: .json(.named("BatchKeys"), limit: APILimits.jsonBytes),
    replies: [
      .init(
        summary: """
          One record for each key, in order. The response ends early once its values reach 4 MiB. \
          Each response shows whole transactions, but a transaction can fall between two \
          responses.
          """,
        schema: .named("Batch"))
    ],
    isScan: true
  ) { call in
    let keys = try keys(call.body)
    let options = try call.callOptions()
    let records: [JSON]
    if try call.arguments.flag(atomic) {
      let found = try await call.client.readAtomically(keys, options).records
      records = zip(keys, found).map { json($0, $1) }
    } else {
      records = try await ReadRestarts.run { try await read(keys, call.client, options) }
    }
    let more = JSON.bool(records.count < keys.count)
    return try await HTTPResponse(
      records: .object(["records": .array(records), "more": more]), for: call)
  }

  /// Returns the records of the first keys, up to `APILimits.batchBytes`.
  private static func read(_ keys: [Bytes], _ client: Client, _ options: CallOptions)
    async throws(KVError) -> [JSON]
  {
    var steps = MultiGetSteps(keys, client, options)
    var records: [JSON] = []
    var bytes: Int = 0
    while bytes < APILimits.batchBytes, let (step, outcome) = try await steps.next() {
      // Each element is a record's size, and a function that formats it if it fits.
      let found: [(bytes: Int, json: () -> JSON)]
      switch outcome {
      case .records(let all, _):
        found = zip(step, all).map { key, record in
          (record?.value.count ?? 0, { json(key, record) })
        }
      case .valuesOfKeys(let all, _):
        found = zip(step, all).map { key, values in (values.encodedSize, { json(key, values) }) }
      default: throw KVError(outcome)
      }
      for record in found where bytes < APILimits.batchBytes {
        bytes += record.bytes
        records.append(record.json())
      }
    }
    return records
  }

  static func keys(_ body: [UInt8]) throws -> [Bytes] {
    let fields = try JSONBody.fields(JSONBody.tree(body), ["keys"])
    guard case .array(let list)? = fields["keys"], (1...APILimits.batchKeys).contains(list.count)
    else { throw Problem.invalid("keys: expected an array of 1 to \(APILimits.batchKeys) keys") }
    return try list.map { try JSONBody.bytes($0, named: "key", in: "keys") }
  }

  private static func json(_ key: Bytes, _ record: Record?) -> JSON {
    guard let record else {
      return .object(Call.form.members("key", key) + [.init("value", .null)])
    }
    return .object(Call.form.members(key, record))
  }

  /// Formats a key of an ap keyspace, which can have any number of values.
  static func json(_ key: Bytes, _ found: FoundValues, keysOnly: Bool = false) -> JSON {
    let values = found.values.map { value -> [JSON.Member] in
      let expiry = value.expiry > .zero ? value.expiry.milliseconds : nil
      let version = JSON.Member("version", .text("\(value.version)"))
      return (keysOnly ? [] : Call.form.members("value", value.value ?? Bytes())) + [version]
        + Call.form.lifetimeMembers(expiry: expiry)
    }
    var members = Call.form.members("key", key)
    if values.count > 1 {
      members.append(.init("siblings", .array(values.map { JSON.object($0) })))
    } else {
      members += values.first ?? [.init("value", .null)]
    }
    if !found.context.isEmpty {
      members.append(.init("context", .text(Encodings.base64(found.context.array))))
    }
    return .object(members)
  }
}
