internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on sets.
enum SetCommands {
  private typealias Shared = MemberCommands

  static let specs: [CommandSpec] = [
    Shared.spec("sadd", -3, "write denyoom fast", add),
    Shared.spec("scard", 2, "readonly fast", Shared.count),
    Shared.spec("sdiff", -2, "readonly", keys: (1, -1, 1), combine),
    Shared.spec("sdiffstore", -3, "write denyoom", keys: (1, -1, 1), combine),
    Shared.spec("sinter", -2, "readonly", keys: (1, -1, 1), combine),
    CommandSpec(
      "sintercard", arity: -3, flags: "readonly movablekeys",
      movableKeys: { $0.countedKeys(at: 1) }, body: countCommon),
    Shared.spec("sinterstore", -3, "write denyoom", keys: (1, -1, 1), combine),
    Shared.spec("sismember", 3, "readonly fast", Shared.contains),
    Shared.spec("smembers", 2, "readonly", all),
    Shared.spec("smismember", -3, "readonly fast", Shared.getMany),
    Shared.spec("smove", 4, "write fast", keys: (1, 2, 1), move),
    Shared.spec("spop", -2, "write fast", pop),
    Shared.spec("srandmember", -2, "readonly", Shared.random),
    Shared.spec("srem", -3, "write fast", Shared.remove),
    Shared.spec("sscan", -3, "readonly", Shared.scan),
    Shared.spec("sunion", -2, "readonly", keys: (1, -1, 1), combine),
    Shared.spec("sunionstore", -3, "write denyoom", keys: (1, -1, 1), combine),
  ]

  private static func all(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .set(try Shared.table(arguments, dataset).collect { $1.append(.bulk($0.member)) })
  }

  private static func add(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .count(try insert(arguments[2...], into: Shared.table(arguments, dataset)))
  }

  /// Saves the table if any member is new, and returns their number.
  private static func insert(_ members: ArraySlice<Bytes>, into table: MemberTable)
    throws(CommandError) -> Int
  {
    let before = table.count
    for member in members { try table.set(member, to: Bytes()) }
    if table.count > before { try table.save() }
    return table.count - before
  }

  private static func move(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard let source = try MemberTable.open(arguments[1], .set, in: dataset) else {
      return .flag(false)
    }
    guard arguments[1] != arguments[2] else {
      return .flag(try source.value(of: arguments[3]) != nil)
    }
    let target = try MemberTable.openOrEmpty(arguments[2], .set, in: dataset)
    guard try source.remove(arguments[3]) != nil else { return .flag(false) }
    try source.save()
    _ = try insert(arguments[3...], into: target)
    return .flag(true)
  }

  private static func pop(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let amount = try arguments.popCount()
    let members = try Shared.table(arguments, dataset).popSample(amount ?? 1).map(\.member)
    return amount == nil ? .bulk(ifAny: members.first) : .set(members.map(RESPValue.bulk))
  }

  private static func combine(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let name = arguments[0].keyword
    let stores = name.hasSuffix("store")
    let combination = try Combination(name, of: arguments[(stores ? 2 : 1)...], in: dataset)
    let members = try combination.result().map(\.member)
    guard stores else { return .set(members.map(RESPValue.bulk)) }
    let entries = members.map { MemberTable.Entry(member: $0, value: Bytes()) }
    try MemberTable.store(entries, at: arguments[1], .set, in: dataset)
    return .count(entries.count)
  }

  private static func countCommon(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let count = try arguments[1].integer(atLeast: 1, or: "numkeys should be greater than 0")
    guard count <= arguments.count - 2 else {
      throw CommandError("ERR Number of keys can't be greater than number of args")
    }
    var rest = arguments[(2 + count)...]
    var limit = 0
    while let option = rest.popFirst() {
      guard option.keyword == "limit", let value = rest.popFirst() else { throw .syntax }
      limit = try Combination.limit(value)
    }
    let combination = try Combination("sintercard", of: arguments[2..<2 + count], in: dataset)
    return .count(try combination.result(limit: limit).count)
  }
}
