internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on hashes. Fields cannot expire.
enum HashCommands {
  private typealias Shared = MemberCommands

  static let specs: [CommandSpec] = [
    Shared.spec("hdel", -3, "write fast", Shared.remove),
    Shared.spec("hexists", 3, "readonly fast", Shared.contains),
    Shared.spec("hget", 3, "readonly fast", Shared.get),
    Shared.spec("hgetall", 2, "readonly", all),
    Shared.spec("hgetdel", -5, "write fast", getAndDelete),
    Shared.spec("hincrby", 4, "write denyoom fast", increment),
    Shared.spec("hincrbyfloat", 4, "write denyoom fast", incrementFloat),
    Shared.spec("hkeys", 2, "readonly", all),
    Shared.spec("hlen", 2, "readonly fast", Shared.count),
    Shared.spec("hmget", -3, "readonly fast", Shared.getMany),
    Shared.spec("hmset", -4, "write denyoom fast", set),
    Shared.spec("hrandfield", -2, "readonly", Shared.random),
    Shared.spec("hscan", -3, "readonly", Shared.scan),
    Shared.spec("hset", -4, "write denyoom fast", set),
    Shared.spec("hsetnx", 4, "write denyoom fast", setIfAbsent),
    Shared.spec("hstrlen", 3, "readonly fast", length),
    Shared.spec("hvals", 2, "readonly", all),
  ]

  private static func all(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let table: MemberTable = try Shared.table(arguments, dataset)
    switch arguments[0].keyword {
    case "hkeys": return .array(try table.collect { $1.append(.bulk($0.member)) })
    case "hvals": return .array(try table.collect { $1.append(.bulk($0.value)) })
    default: return .map(try table.collect { $1.append((.bulk($0.member), .bulk($0.value))) })
    }
  }

  private static func length(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .count(try Shared.table(arguments, dataset).value(of: arguments[2])?.count ?? 0)
  }

  private static func set(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let name = arguments[0].keyword
    guard arguments.count.isMultiple(of: 2) else { throw .arity(name) }
    let table = try Shared.table(arguments, dataset)
    let before = table.count
    for index in stride(from: 2, to: arguments.count, by: 2) {
      try table.set(arguments[index], to: arguments[index + 1])
    }
    try table.save()
    return name == "hmset" ? .ok : .count(table.count - before)
  }

  private static func setIfAbsent(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let table = try Shared.table(arguments, dataset)
    guard try table.value(of: arguments[2]) == nil else { return .flag(false) }
    try table.set(arguments[2], to: arguments[3])
    try table.save()
    return .flag(true)
  }

  private static func increment(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let amount = try arguments[3].integer()
    let table = try Shared.table(arguments, dataset)
    guard let old = DecimalText.parse(try table.value(of: arguments[2]) ?? "0") else {
      throw CommandError("ERR hash value is not an integer")
    }
    let (sum, overflow) = old.addingReportingOverflow(amount)
    guard !overflow else { throw .overflow }
    try table.set(arguments[2], to: DecimalText.bytes(sum))
    try table.save()
    return .integer(sum)
  }

  private static func incrementFloat(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    // Extended precision is computed in software.
    try dataset.charge(1 << 17)
    guard let amount = ExtendedFloat(arguments[3]) else { throw .notAFloat }
    guard !amount.isInfinite else { throw CommandError("ERR value is NaN or Infinity") }
    let table = try Shared.table(arguments, dataset)
    let old = try table.value(of: arguments[2]) ?? "0"
    guard ExtendedFloat(old) != nil else { throw CommandError("ERR hash value is not a float") }
    let sum = try ExtendedFloat.sum(old, arguments[3])
    try table.set(arguments[2], to: sum)
    try table.save()
    return .bulk(sum)
  }

  /// Like Valkey, it does not check the keyword `FIELDS`.
  private static func getAndDelete(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard try arguments[3].integer() == arguments.count - 4 else {
      throw CommandError(
        "ERR numfields should be greater than 0 and match the provided number of fields")
    }
    let table = try Shared.table(arguments, dataset)
    let values = try arguments[4...].map { field throws(CommandError) in
      let value = try table.remove(field)
      try dataset.chargeMemory(value?.count ?? 0)
      return value
    }
    if values.contains(where: { $0 != nil }) { try table.save() }
    return .array(values.map(RESPValue.bulk(ifAny:)))
  }
}
