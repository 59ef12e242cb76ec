internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands that hashes, sets and sorted sets share. The first letter of a name gives the type.
enum MemberCommands {
  static func spec(
    _ name: String, _ arity: Int, _ flags: String, keys: (Int, Int, Int) = (1, 1, 1),
    _ body: @escaping CommandSpec.Body
  ) -> CommandSpec {
    CommandSpec(name, arity: arity, flags: flags, keys: keys, body: body)
  }

  /// Opens the key that follows the command's name.
  static func table(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> MemberTable {
    let kind: CollectionHead.Kind =
      switch Unicode.Scalar(arguments[0][0]) {
      case "h", "H": .hash
      case "s", "S": .set
      default: .zset
      }
    return try .openOrEmpty(arguments[1], kind, in: dataset)
  }

  static func count(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    .count(try table(arguments, dataset).count)
  }

  static func contains(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    .flag(try table(arguments, dataset).value(of: arguments[2]) != nil)
  }

  static func get(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    let table = try table(arguments, dataset)
    return try reply(to: table.value(of: arguments[2]), table.kind, dataset)
  }

  static func getMany(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    let table = try table(arguments, dataset)
    return .array(
      try arguments[2...].map { member throws(CommandError) in
        let value = try table.value(of: member)
        try dataset.chargeMemory(value?.count ?? 0)
        return try reply(to: value, table.kind, dataset)
      })
  }

  static func remove(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    let table = try table(arguments, dataset)
    let before = table.count
    for member in arguments[2...] { try table.remove(member) }
    let removed = before - table.count
    if removed > 0 { try table.save() }
    return .count(removed)
  }

  static func random(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    guard arguments.count > 2 else {
      return .bulk(ifAny: try table(arguments, dataset).sample(1).first?.member)
    }
    let name = arguments[0].keyword
    let hasValues = arguments.count > 3
    guard !hasValues || name != "srandmember" else { throw .syntax }
    let amount = try arguments[2].integer()
    guard amount != .min else {
      throw CommandError(
        "ERR value is out of range, value must between \(-Int64.max) and \(Int64.max)")
    }
    if hasValues {
      let option = name == "hrandfield" ? "withvalues" : "withscores"
      guard arguments.count == 4, arguments[3].keyword == option else { throw .syntax }
      guard abs(amount) <= Int64.max / 2 else { throw CommandError("ERR value is out of range") }
    }
    let table = try table(arguments, dataset)
    return try list(table.sample(Int(amount)), table.kind, withValues: hasValues, dataset)
  }

  static func scan(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    guard let text = arguments[2].text, let cursor = UInt64(text.drop { $0 == " " }) else {
      throw .invalidCursor
    }
    let table = try table(arguments, dataset)
    // Valkey ignores the options if the key is absent.
    let options = try ScanOptions(table.count > 0 ? arguments[3...] : [], table.kind)
    var (entries, next) = try table.scan(from: cursor, limit: options.count)
    if let text = options.pattern, text != "*" {
      try dataset.charge(entries.reduce(64) { $0 + 4 * $1.member.count } * (1 + text.count))
      let pattern = GlobPattern(text)
      // In Valkey, several stars do not match the empty string.
      entries.removeAll { $0.member.isEmpty ? !text.isEmpty : !pattern.matches($0.member) }
    }
    var items: [RESPValue] = []
    for entry in entries {
      items.append(.bulk(entry.member))
      guard options.hasValues else { continue }
      let isScore = table.kind == .zset
      items.append(.bulk(isScore ? try Score(encoded: entry.value).text(in: dataset) : entry.value))
    }
    return .array([.bulk(Bytes(String(next))), .array(items)])
  }

  /// Lists the members, each followed by its value if requested. RESP3 nests each pair, unless
  /// `nests` overrides that.
  static func list(
    _ entries: [MemberTable.Entry], _ kind: CollectionHead.Kind, withValues: Bool,
    nests: Bool? = nil, _ dataset: Dataset
  ) throws(CommandError) -> RESPValue {
    guard withValues else { return .array(entries.map { .bulk($0.member) }) }
    let isNested: Bool = nests ?? dataset.isRESP3
    var items: [RESPValue] = []
    items.reserveCapacity(isNested ? entries.count : 2 * entries.count)
    for entry in entries {
      let value: RESPValue = try reply(to: entry.value, kind, dataset)
      if !isNested { items.append(.bulk(entry.member)) }
      items.append(isNested ? .array([.bulk(entry.member), value]) : value)
    }
    return .array(items)
  }

  private static func reply(to value: Bytes?, _ kind: CollectionHead.Kind, _ dataset: Dataset)
    throws(CommandError) -> RESPValue
  {
    guard kind != .set else { return .flag(value != nil) }
    guard kind == .zset, let value else { return .bulk(ifAny: value) }
    return .double(try Score(encoded: value).text(in: dataset))
  }
}

private struct ScanOptions {
  var pattern: Bytes?
  var count = 10
  var hasValues: Bool

  init(_ arguments: ArraySlice<Bytes>, _ kind: CollectionHead.Kind) throws(CommandError) {
    hasValues = kind != .set
    var rest = arguments
    while let option = rest.popFirst() {
      switch option.keyword {
      case "match" where !rest.isEmpty: pattern = rest.removeFirst()
      case "count" where !rest.isEmpty:
        count = Int(try rest.removeFirst().integer())
        guard count > 0 else { throw .syntax }
      case "novalues" where kind == .hash, "noscores" where kind == .zset: hasValues = false
      case "novalues": throw CommandError("ERR NOVALUES option can only be used in HSCAN")
      case "noscores": throw CommandError("ERR NOSCORES option can only be used in ZSCAN")
      default: throw .syntax
      }
    }
    // `GlobPattern` cuts off a longer pattern, which is correct only for keys.
    guard (pattern?.count ?? 0) <= Limits.keyBytes else {
      throw CommandError("ERR pattern exceeds maximum allowed size (\(Limits.keyBytes) bytes)")
    }
  }
}
