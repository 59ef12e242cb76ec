internal import KVBase
internal import KVCommand
internal import KVRESP

/// An end of a list, and the commands that push and pop there.
///
/// A blocking command never waits here. It replies with null, and the front end repeats it. If it
/// takes elements, it records in `Dataset.undo` how to put them back.
enum ListEnd: String {
  case left, right

  static let specs: [CommandSpec] =
    left.specs + right.specs + [
      CommandSpec(
        "lmove", arity: 5, flags: "write denyoom", keys: (1, 2, 1),
        body: { arguments, dataset throws(CommandError) in
          try Self(arguments[3]).move(arguments, to: Self(arguments[4]), timeout: nil, dataset)
        }),
      CommandSpec(
        "blmove", arity: 6, flags: "write denyoom blocking", keys: (1, 2, 1),
        blocks: { wait(for: [$0[1]], timeout: $0[5]) },
        body: { arguments, dataset throws(CommandError) in
          try Self(arguments[3]).move(
            arguments, to: Self(arguments[4]), timeout: arguments[5], dataset)
        }),
      CommandSpec(
        "rpoplpush", arity: 3, flags: "write denyoom", keys: (1, 2, 1),
        body: { arguments, dataset throws(CommandError) in
          try right.move(arguments, to: left, timeout: nil, dataset)
        }),
      CommandSpec(
        "brpoplpush", arity: 4, flags: "write denyoom blocking", keys: (1, 2, 1),
        blocks: { wait(for: [$0[1]], timeout: $0[3]) },
        body: { arguments, dataset throws(CommandError) in
          try right.move(arguments, to: left, timeout: arguments[3], dataset)
        }),
      CommandSpec(
        "lmpop", arity: -4, flags: "write movablekeys", movableKeys: { $0.countedKeys(at: 1) },
        body: { arguments, dataset throws(CommandError) in
          try popMany(arguments[1...], timeout: nil, dataset)
        }),
      CommandSpec(
        "blmpop", arity: -5, flags: "write blocking movablekeys",
        movableKeys: { $0.countedKeys(at: 2) },
        blocks: { wait(for: $0.countedKeys(at: 2), timeout: $0[1]) },
        body: { arguments, dataset throws(CommandError) in
          try popMany(arguments[2...], timeout: arguments[1], dataset)
        }),
    ]

  private var specs: [CommandSpec] {
    let letter = rawValue.prefix(1)
    let pushFlags = "write denyoom fast"
    return [
      CommandSpec(
        "\(letter)push", arity: -3, flags: pushFlags, keys: (1, 1, 1),
        body: { arguments, dataset throws(CommandError) in
          .count(try push(arguments[2...], to: .openOrCreate(arguments[1], .list, in: dataset)))
        }),
      CommandSpec(
        "\(letter)pushx", arity: -3, flags: pushFlags, keys: (1, 1, 1),
        body: { arguments, dataset throws(CommandError) in
          guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
            return .integer(0)
          }
          return .count(try push(arguments[2...], to: list))
        }),
      CommandSpec("\(letter)pop", arity: -2, flags: "write fast", keys: (1, 1, 1), body: pop),
      CommandSpec(
        "b\(letter)pop", arity: -3, flags: "write blocking", keys: (1, -2, 1),
        blocks: { Self.wait(for: Array($0.dropFirst().dropLast()), timeout: $0[$0.count - 1]) },
        body: popFirstList),
    ]
  }

  private init(_ argument: Bytes) throws(CommandError) {
    guard let end = Self(rawValue: argument.keyword) else { throw .syntax }
    self = end
  }

  private static func wait(for keys: [Bytes], timeout: Bytes) -> CommandSpec.Wait? {
    try? CommandSpec.Wait(keys: keys, milliseconds: timeout.timeoutMilliseconds())
  }

  // MARK: Commands

  private func pop(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError) -> RESPValue {
    guard arguments.count <= 3 else { throw .arity(arguments[0].keyword) }
    let count = try arguments.dropFirst(2).first?.integer(
      atLeast: 0, or: "value is out of range, must be positive")
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
      return count == nil ? .null : .nullArray
    }
    guard let count else { return .bulk(try take(from: list)) }
    return .array(try take(count, from: list).map(RESPValue.bulk))
  }

  private func popFirstList(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    _ = try arguments[arguments.count - 1].timeoutMilliseconds()
    for key in arguments.dropFirst().dropLast() {
      guard let list = try StoredCollection.open(key, .list, in: dataset) else { continue }
      let value = try take(from: list)
      dataset.undo.append([pushName, key, value])
      return .array([.bulk(key), .bulk(value)])
    }
    return .nullArray
  }

  /// `arguments` starts with the number of keys.
  private static func popMany(
    _ arguments: ArraySlice<Bytes>, timeout: Bytes?, _ dataset: Dataset
  ) throws(CommandError) -> RESPValue {
    let pop = try MultiPop(arguments, ends: (left.rawValue, right.rawValue))
    let end = pop.highest ? right : left
    _ = try timeout?.timeoutMilliseconds()
    for key in pop.keys {
      guard let list = try StoredCollection.open(key, .list, in: dataset) else { continue }
      let values = try end.take(pop.count, from: list)
      if timeout != nil { dataset.undo.append([end.pushName, key] + values.reversed()) }
      return .array([.bulk(key), .array(values.map(RESPValue.bulk))])
    }
    return .nullArray
  }

  private func move(
    _ arguments: [Bytes], to end: Self, timeout: Bytes?, _ dataset: Dataset
  ) throws(CommandError) -> RESPValue {
    _ = try timeout?.timeoutMilliseconds()
    let from = arguments[1]
    let to = arguments[2]
    guard let source = try StoredCollection.open(from, .list, in: dataset) else { return .null }
    let target = from == to ? source : try .openOrCreate(to, .list, in: dataset)
    let value = try source.tree.take(at: rank(in: source.tree))
    // A list that is rotated must not be deleted in between, or it would lose its time to live.
    if from != to { try source.save() }
    _ = try end.push([value], to: target)
    if timeout != nil {
      dataset.undo += [["LREM", to, end == .left ? "1" : "-1", value], [pushName, from, value]]
    }
    return .bulk(value)
  }

  // MARK: Elements

  private var pushName: Bytes { self == .left ? "LPUSH" : "RPUSH" }

  private func rank(in tree: Tree) -> Int { self == .left ? 0 : tree.count - 1 }

  /// Returns the new length.
  private func push(_ values: ArraySlice<Bytes>, to list: StoredCollection) throws(CommandError)
    -> Int
  {
    for value in values { try list.tree.insert(value, at: self == .left ? 0 : list.tree.count) }
    try list.save()
    return list.tree.count
  }

  private func take(from list: StoredCollection) throws(CommandError) -> Bytes {
    let value = try list.tree.take(at: rank(in: list.tree))
    try list.save()
    return value
  }

  private func take(_ limit: Int, from list: StoredCollection) throws(CommandError) -> [Bytes] {
    guard limit > 0 else { return [] }
    let all = 0..<list.tree.count
    let ranks = self == .left ? all.prefix(limit) : all.suffix(limit)
    let values = try list.tree.elements(ranks, descending: self == .right).map(\.value)
    try list.tree.remove(ranks: ranks)
    try list.save()
    return values
  }
}
