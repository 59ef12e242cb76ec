internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on strings, and those on keys of any type.
enum StringCommands {
  static let specs: [CommandSpec] = [
    spec("append", 3, "write denyoom fast"),
    spec("copy", -3, "write denyoom", (1, 2, 1)),
    spec("decr", 2, "write denyoom fast"),
    spec("decrby", 3, "write denyoom fast"),
    spec("del", -2, "write", (1, -1, 1)),
    spec("delifeq", 3, "write fast"),
    spec("exists", -2, "readonly fast", (1, -1, 1)),
    spec("expire", -3, "write fast"),
    spec("expireat", -3, "write fast"),
    spec("expiretime", 2, "readonly fast"),
    spec("get", 2, "readonly fast"),
    spec("getdel", 2, "write fast"),
    spec("getex", -2, "write fast"),
    spec("getrange", 4, "readonly"),
    spec("getset", 3, "write denyoom fast"),
    spec("incr", 2, "write denyoom fast"),
    spec("incrby", 3, "write denyoom fast"),
    spec("incrbyfloat", 3, "write denyoom fast"),
    spec("mget", -2, "readonly fast", (1, -1, 1)),
    spec("mset", -3, "write denyoom", (1, -1, 2)),
    spec("msetex", -4, "write denyoom movablekeys", (0, 0, 0), movableKeys: keysOfPairs),
    spec("msetnx", -3, "write denyoom", (1, -1, 2)),
    spec("persist", 2, "write fast"),
    spec("pexpire", -3, "write fast"),
    spec("pexpireat", -3, "write fast"),
    spec("pexpiretime", 2, "readonly fast"),
    spec("psetex", 4, "write denyoom"),
    spec("pttl", 2, "readonly fast"),
    spec("rename", 3, "write", (1, 2, 1)),
    spec("renamenx", 3, "write fast", (1, 2, 1)),
    spec("set", -3, "write denyoom"),
    spec("setex", 4, "write denyoom"),
    spec("setnx", 3, "write denyoom fast"),
    spec("setrange", 4, "write denyoom"),
    spec("strlen", 2, "readonly fast"),
    spec("substr", 4, "readonly"),
    spec("touch", -2, "readonly fast", (1, -1, 1)),
    spec("ttl", 2, "readonly fast"),
    spec("type", 2, "readonly fast"),
    spec("unlink", -2, "write fast", (1, -1, 1)),
  ]

  private static func spec(
    _ name: String, _ arity: Int, _ flags: String, _ keys: (Int, Int, Int) = (1, 1, 1),
    movableKeys: (@Sendable ([Bytes]) -> [Bytes])? = nil
  ) -> CommandSpec {
    let body: CommandSpec.Body = { arguments, dataset throws(CommandError) in
      // The connection removes the option `DB` of `COPY` if it names the selected database.
      let command = try DataCommand(
        name, arguments: arguments, database: nil,
        wallMilliseconds: dataset.context.wallMilliseconds,
        keepsAbsoluteTimes: dataset.context.allowsAbsoluteDeadlines)
      // Extended precision is computed in software.
      if case .incrementFloat = command { try dataset.charge(1 << 17) }
      var keys = DatasetKeys(dataset: dataset)
      return try Evaluator.run(command, on: &keys)
    }
    return CommandSpec(
      name, .data, arity: arity, flags: flags, keys: keys, movableKeys: movableKeys, body: body)
  }

  private static func keysOfPairs(_ arguments: [Bytes]) -> [Bytes] {
    guard let pairs = try? arguments[1].integer(), pairs > 0, pairs < arguments.count / 2 else {
      return []
    }
    return (1...Int(pairs)).map { arguments[2 * $0] }
  }
}

/// Presents a `Dataset` to the `Evaluator`.
private struct DatasetKeys: EvaluatedKeys {
  let dataset: Dataset

  var wallMilliseconds: UInt64 { dataset.context.wallMilliseconds }
  private var now: UInt64 { dataset.context.elapsedMilliseconds }

  func entry(_ key: Bytes) throws(CommandError) -> KeyView.Entry? {
    guard let record = try dataset.record(key) else { return nil }
    var entry = KeyView.Entry(record, at: dataset.context.time)
    entry.kind = record.head?.kind
    return entry
  }

  func put(_ key: Bytes, _ entry: KeyView.Entry, expiry: Expiry, isAddition: Bool)
    throws(CommandError)
  {
    var record = Record(version: .zero, value: entry.value)
    record.isCollection = entry.kind != nil
    switch expiry {
    case .elapsed:
      try dataset.delete(key)
      return
    case .permanent: break
    case .after(let milliseconds):
      record.deadline = ExpiryDeadline(milliseconds: milliseconds, after: now)
    case .at(let time): record.deadline = ExpiryDeadline(wallMilliseconds: time)
    case .keep:
      guard let old = try dataset.current(key) else { break }
      record.deadline = old.deadline
      record.lease = old.lease
    }
    try dataset.put(key, record, isAddition: isAddition)
  }

  func delete(_ key: Bytes) throws(CommandError) -> Bool { try dataset.delete(key) }

  func duplicate(_ entry: KeyView.Entry) throws(CommandError) -> KeyView.Entry {
    var copy = entry
    if entry.kind != nil { copy.value = try StoredCollection.duplicate(entry.value, in: dataset) }
    return copy
  }
}
