internal import KVBase
internal import KVClient
package import KVCommand
internal import KVCommandLine
package import KVSaga

/// Parses the JSON of a transaction. See docs/guides/transactions.md.
package struct TransactionFile {
  /// Whether keys and values are hexadecimal.
  private let isHexadecimal: Bool

  private static let relations: [(name: String, relation: Comparison.Relation)] = [
    ("==", .equal), ("=", .equal), ("!=", .notEqual), ("<", .less), ("<=", .lessOrEqual),
    (">", .greater), (">=", .greaterOrEqual),
  ]
  private static let operations = [
    "get", "range", "put", "delete", "delete_range", "add", "append", "expire", "persist",
  ]
  private static let defaultRangeLimit: Int64 = 256

  package init(isHexadecimal: Bool = false) { self.isHexadecimal = isHexadecimal }

  package func parse(_ text: String) throws(SagaProblem) -> Transaction {
    guard text.first(where: { !$0.isWhitespace }) == "{" else {
      throw SagaProblem(
        line: 1, path: "",
        text: "expected a JSON object with the fields compare, then and else; 'kvctl txn --help'"
          + " describes the format")
    }
    var fields = try SagaFields(LocatedJSON(parsing: Array(text.utf8)), "", "a transaction")
    try rejectKeyspace(fields)
    let transaction = Transaction(
      comparisons: try list("compare", &fields, comparison),
      then: try list("then", &fields, operation), otherwise: try list("else", &fields, operation))
    try fields.finish()
    return transaction
  }

  private func list<Element>(
    _ name: String, _ fields: inout SagaFields,
    _ element: (LocatedJSON, String) throws(SagaProblem) -> Element
  ) throws(SagaProblem) -> [Element] {
    var elements: [Element] = []
    for json in fields.offers(name) ? try fields.list(name) : [] {
      elements.append(try element(json, "\(name)[\(elements.count)]"))
    }
    return elements
  }

  /// Saga definitions have this field, so it gets a more specific error than other unknown fields.
  private func rejectKeyspace(_ fields: SagaFields) throws(SagaProblem) {
    guard fields.has("keyspace") else { return }
    throw fields.problem("keyspace", "a transaction runs in one keyspace; select it with -k NAME")
  }

  /// Returns the only one of `names` that the object has.
  private func one(of names: [String], _ fields: inout SagaFields) throws(SagaProblem) -> String {
    let found = names.filter { fields.offers($0) }
    if found.count == 1 { return found[0] }
    if found.isEmpty { try fields.finish() }
    throw fields.problem("", "expected exactly one of the fields \(names.joined(separator: ", "))")
  }

  private func comparison(_ json: LocatedJSON, _ path: String)
    throws(SagaProblem) -> Comparison
  {
    var fields = try SagaFields(json, path, "a comparison")
    try rejectKeyspace(fields)
    let key = try key(&fields)
    var relation = Comparison.Relation.equal
    if !fields.has("exists"), fields.offers("op") {
      let name = try fields.text("op")
      guard let found = Self.relations.first(where: { $0.name == name }) else {
        throw fields.problem("op", "unknown operator '\(name)': expected ==, !=, <, <=, > or >=")
      }
      relation = found.relation
    }
    let operand: Comparison.Operand
    switch try one(of: ["value", "number", "version", "exists"], &fields) {
    case "value" where relation.isOrdering: operand = try orderedValue(&fields)
    case "value": operand = .value(try bytes("value", &fields))
    case "number": operand = .number(try integer("number", &fields))
    case "version": operand = .version(try version("version", &fields))
    default:
      relation = try fields.flag("exists") ? .notEqual : .equal
      operand = .version(.zero)
    }
    try fields.finish()
    return Comparison(key, relation, operand)
  }

  /// As bytes, 9 would be greater than 60, so a JSON number is compared as a number.
  private func orderedValue(_ fields: inout SagaFields) throws(SagaProblem) -> Comparison.Operand {
    guard let number: String = fields.unquotedNumber("value") else {
      return .value(try bytes("value", &fields))
    }
    let isBase64: Bool = fields.has("value_base64") ? try fields.flag("value_base64") : false
    guard !isBase64, !isHexadecimal else {
      throw fields.problem(
        "value",
        "an unquoted number is ambiguous in \(isBase64 ? "base64" : "hexadecimal"): quote it to"
          + " compare bytes, or use the field \"number\"")
    }
    return .decimal(Bytes(number))
  }

  private func operation(
    _ json: LocatedJSON, _ path: String
  ) throws(SagaProblem) -> TransactionOperation {
    var outer = try SagaFields(json, path, "an operation")
    let name = try one(of: Self.operations, &outer)
    var fields = try outer.object(name, "the \(name) operation")
    try outer.finish()
    try rejectKeyspace(fields)
    let operation: TransactionOperation
    switch name {
    case "get": operation = .get(try key(&fields))
    case "range":
      let limit = try fields.integer("limit") ?? Self.defaultRangeLimit
      guard (1...Int64(Limits.pageRecords)).contains(limit) else {
        throw fields.problem("limit", "expected 1 to \(Limits.pageRecords) records")
      }
      operation = .range(
        try range(&fields), limit: Int(limit), descending: try fields.flag("descending"),
        keysOnly: try fields.flag("keys_only"))
    case "delete_range": operation = .deleteRange(try range(&fields))
    case "expire":
      let key: Bytes = try key(&fields)
      guard let time: UInt64 = try time(&fields) else {
        try fields.finish()
        throw fields.problem("", "the expire operation is missing the field 'ttl'")
      }
      operation = .setLifetime(key, .timeToLive(milliseconds: time))
    case "persist": operation = .setLifetime(try key(&fields), .permanent)
    case "delete": operation = .mutate(try key(&fields), .delete(), .standard)
    default:
      operation = .mutate(try key(&fields), try mutation(name, &fields), try lifetime(&fields))
    }
    try fields.finish()
    return operation
  }

  private func mutation(
    _ name: String, _ fields: inout SagaFields
  ) throws(SagaProblem) -> KeyMutation {
    switch name {
    case "put":
      let value = try bytes("value", &fields)
      return .put(value: value, condition: try condition(&fields))
    case "append": return .append(suffix: try bytes("value", &fields))
    default:
      let delta = try integer("delta", &fields)
      let bounds = try fields.bounds()
      return .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound)
    }
  }

  private func condition(_ fields: inout SagaFields) throws(SagaProblem) -> KVCommand.Condition {
    var found: [KVCommand.Condition] = []
    if try fields.flag("if_absent") { found.append(.ifAbsent) }
    if try fields.flag("if_present") { found.append(.ifPresent) }
    if fields.offers("if_version") { found.append(.ifVersion(try version("if_version", &fields))) }
    guard found.count <= 1 else {
      throw fields.problem("", "use only one of if_absent, if_present and if_version")
    }
    return found.first ?? .always
  }

  private func lifetime(_ fields: inout SagaFields) throws(SagaProblem) -> Lifetime {
    let keeps = try fields.flag("keep_ttl")
    let time: UInt64? = try time(&fields)
    if fields.offers("lease") {
      guard !keeps, time == nil else {
        throw fields.problem("lease", "a lease cannot be used with ttl or keep_ttl")
      }
      guard let lease = Lease(try fields.text("lease")) else {
        throw fields.problem("lease", "expected NUMBER@KEY, as returned by a grant")
      }
      return .lease(lease.core)
    }
    guard let time else { return keeps ? .keep : .standard }
    return keeps ? .timeToLiveIfNone(milliseconds: time) : .timeToLive(milliseconds: time)
  }

  private func time(_ fields: inout SagaFields) throws(SagaProblem) -> UInt64? {
    guard let milliseconds = try fields.timeToLive().map(UInt64.init(clamping:)) else { return nil }
    guard TransactionLimits.timeToLive.contains(milliseconds) else {
      throw fields.problem("ttl_ms", "a time to live must be between 1 ms and 100 years")
    }
    return milliseconds
  }

  private func range(_ fields: inout SagaFields) throws(SagaProblem) -> KeyRange {
    let given = ["prefix", "from", "to"].filter { fields.offers($0) }
    if given == ["prefix"] { return KeyRange(prefix: try bytes("prefix", &fields)) }
    guard let first = given.first, first != "prefix" else {
      throw fields.problem("", "expected either the field prefix, or from and to")
    }
    let range = KeyRange(
      from: fields.has("from") ? try bytes("from", &fields) : Bytes(),
      to: fields.has("to") ? try bytes("to", &fields) : nil)
    if let to = range.to, to < range.from {
      throw fields.problem("to", "the end of the range sorts before its start")
    }
    return range
  }

  /// Also accepts a quoted integer, which is how `get` returns a counter.
  private func integer(_ name: String, _ fields: inout SagaFields) throws(SagaProblem) -> Int64 {
    let text = try fields.textOrNumber(name)
    guard let number = Int64(text) else {
      throw fields.problem(name, "'\(text)' is not a 64-bit integer")
    }
    return number
  }

  private func version(_ name: String, _ fields: inout SagaFields) throws(SagaProblem) -> LogIndex {
    guard let version = UInt64(exactly: try integer(name, &fields)) else {
      throw fields.problem(name, "a version cannot be negative")
    }
    return LogIndex(version)
  }

  private func key(_ fields: inout SagaFields) throws(SagaProblem) -> Bytes {
    let key = try bytes("key", &fields)
    guard (1...Limits.keyBytes).contains(key.count) else {
      throw fields.problem(
        "key", "the key has \(key.count) bytes; a key must have 1 to \(Limits.keyBytes) bytes")
    }
    return key
  }

  private func bytes(_ name: String, _ fields: inout SagaFields) throws(SagaProblem) -> Bytes {
    let text = name == "value" ? try fields.value(name).text : try fields.textOrNumber(name)
    let isBase64 = fields.has("\(name)_base64") ? try fields.flag("\(name)_base64") : false
    guard isBase64 || isHexadecimal else { return Bytes(text) }
    guard let bytes = isBase64 ? Encodings.bytes(base64: text) : Encodings.bytes(hexadecimal: text)
    else { throw fields.problem(name, "the text is not \(isBase64 ? "base64" : "hexadecimal")") }
    return Bytes(bytes)
  }
}
