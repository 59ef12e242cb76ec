internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on lists. A list is a `Tree` with empty keys. `ListEnd` adds and takes elements.
enum ListCommands {
  static let specs: [CommandSpec] =
    ListEnd.specs + [
      CommandSpec("llen", arity: 2, flags: "readonly fast", keys: (1, 1, 1), body: length),
      CommandSpec("lindex", arity: 3, flags: "readonly", keys: (1, 1, 1), body: element),
      CommandSpec("lrange", arity: 4, flags: "readonly", keys: (1, 1, 1), body: range),
      CommandSpec("lpos", arity: -3, flags: "readonly", keys: (1, 1, 1), body: positions),
      CommandSpec("lset", arity: 4, flags: "write denyoom", keys: (1, 1, 1), body: set),
      CommandSpec("linsert", arity: 5, flags: "write denyoom", keys: (1, 1, 1), body: insert),
      CommandSpec("lrem", arity: 4, flags: "write", keys: (1, 1, 1), body: remove),
      CommandSpec("ltrim", arity: 4, flags: "write", keys: (1, 1, 1), body: trim),
    ]

  private static func length(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .count(try StoredCollection.open(arguments[1], .list, in: dataset)?.tree.count ?? 0)
  }

  private static func element(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset),
      let rank = try rank(arguments[2], in: list.tree)
    else { return .null }
    return .bulk(try list.tree.element(at: rank).value)
  }

  private static func range(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let start = try arguments[2].integer()
    let end = try arguments[3].integer()
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
      return .array([])
    }
    let ranks = rankRange(start: start, end: end, count: list.tree.count)
    return .array(try list.tree.collect(ranks) { $1.append(.bulk($0.value)) })
  }

  private static func positions(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    var first = 1
    var count = Int?.none
    var length = 0
    var rest = arguments.dropFirst(3)
    while let option = rest.popFirst() {
      switch (option.keyword, rest.popFirst()) {
      case ("rank", let value?):
        first = try negatable(value)
        guard first != 0 else {
          throw CommandError(
            "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ..."
              + " or use negative to start from the end of the list")
        }
      case ("count", let value?):
        count = try value.integer(atLeast: 0, or: "COUNT can't be negative")
      case ("maxlen", let value?):
        length = try value.integer(atLeast: 0, or: "MAXLEN can't be negative")
      default: throw .syntax
      }
    }
    var ranks: [Int] = []
    if let list = try StoredCollection.open(arguments[1], .list, in: dataset) {
      ranks = try search(
        list.tree, for: arguments[2], backward: first < 0, skipping: abs(first) - 1,
        limit: count ?? 1, length: length, dataset)
    }
    return count == nil
      ? ranks.first.map(RESPValue.count) ?? .null : .array(ranks.map(RESPValue.count))
  }

  private static func set(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
      throw CommandError("ERR no such key")
    }
    guard let rank = try rank(arguments[2], in: list.tree) else {
      throw CommandError("ERR index out of range")
    }
    try list.tree.replace(at: rank, by: arguments[3])
    try list.save()
    return .ok
  }

  private static func insert(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard let offset = ["before", "after"].firstIndex(of: arguments[2].keyword) else {
      throw .syntax
    }
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
      return .integer(0)
    }
    guard let pivot = try search(list.tree, for: arguments[3], limit: 1, dataset).first else {
      return .integer(-1)
    }
    try list.tree.insert(arguments[4], at: pivot + offset)
    try list.save()
    return .count(list.tree.count)
  }

  private static func remove(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let count = try negatable(arguments[2])
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else {
      return .integer(0)
    }
    let ranks = try search(
      list.tree, for: arguments[3], backward: count < 0, limit: abs(count), dataset)
    // Removing the highest rank first keeps the others valid.
    for rank in count < 0 ? ranks : ranks.reversed() {
      try list.tree.remove(ranks: rank..<rank + 1)
    }
    if !ranks.isEmpty { try list.save() }
    return .count(ranks.count)
  }

  private static func trim(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let start = try arguments[2].integer()
    let end = try arguments[3].integer()
    guard let list = try StoredCollection.open(arguments[1], .list, in: dataset) else { return .ok }
    let kept = rankRange(start: start, end: end, count: list.tree.count)
    if kept.isEmpty {
      // The pages are reclaimed in the background, so the list may have any size.
      try dataset.delete(arguments[1])
    } else if kept.count < list.tree.count {
      try list.tree.remove(ranks: kept.upperBound..<list.tree.count)
      try list.tree.remove(ranks: 0..<kept.lowerBound)
      try list.save()
    }
    return .ok
  }

  private static func rank(_ index: Bytes, in tree: Tree) throws(CommandError) -> Int? {
    let index = try index.integer()
    return rankRange(start: index, end: index, count: tree.count).first
  }

  private static func negatable(_ argument: Bytes) throws(CommandError) -> Int {
    let number = Int(try argument.integer())
    guard number != .min else {
      throw CommandError("ERR value is out of range, value must between \(-Int.max) and \(Int.max)")
    }
    return number
  }

  /// The ranks of up to `limit` matches among the first `length` elements. For both, 0 means all.
  private static func search(
    _ tree: Tree, for value: Bytes, backward: Bool = false, skipping: Int = 0, limit: Int,
    length: Int = 0, _ dataset: Dataset
  ) throws(CommandError) -> [Int] {
    let length = length == 0 ? tree.count : min(length, tree.count)
    let range = backward ? tree.count - length..<tree.count : 0..<length
    var ranks = [Int]()
    var rank = backward ? tree.count : -1
    var matches = 0
    try tree.visit(range, descending: backward) { element throws(CommandError) in
      rank += backward ? -1 : 1
      guard element.value == value else { return true }
      matches += 1
      guard matches > skipping else { return true }
      try dataset.chargeMemory(MemoryLayout<RESPValue>.stride)
      ranks.append(rank)
      return ranks.count != limit
    }
    return ranks
  }
}
