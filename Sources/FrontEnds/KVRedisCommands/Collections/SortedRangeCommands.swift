internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands that read or remove a range of a sorted set.
enum SortedRangeCommands {
  private typealias Shared = MemberCommands

  static let specs: [CommandSpec] = [
    CommandSpec(
      "bzmpop", arity: -5, flags: "write blocking movablekeys",
      movableKeys: { $0.countedKeys(at: 2) },
      blocks: { arguments in
        (try? MultiPop(arguments[2...])).flatMap { wait(for: $0.keys, timeout: arguments[1]) }
      }, body: popMany),
    blockingPop("bzpopmax"),
    blockingPop("bzpopmin"),
    Shared.spec("zcount", 4, "readonly fast", count),
    Shared.spec("zlexcount", 4, "readonly fast", count),
    CommandSpec(
      "zmpop", arity: -4, flags: "write movablekeys", movableKeys: { $0.countedKeys(at: 1) },
      body: popMany),
    Shared.spec("zpopmax", -2, "write fast", pop),
    Shared.spec("zpopmin", -2, "write fast", pop),
    Shared.spec("zrange", -4, "readonly", range),
    Shared.spec("zrangebylex", -4, "readonly", range),
    Shared.spec("zrangebyscore", -4, "readonly", range),
    Shared.spec("zrangestore", -5, "write denyoom", keys: (1, 2, 1), range),
    Shared.spec("zremrangebylex", 4, "write", remove),
    Shared.spec("zremrangebyrank", 4, "write", remove),
    Shared.spec("zremrangebyscore", 4, "write", remove),
    Shared.spec("zrevrange", -4, "readonly", range),
    Shared.spec("zrevrangebylex", -4, "readonly", range),
    Shared.spec("zrevrangebyscore", -4, "readonly", range),
  ]

  private static func blockingPop(_ name: String) -> CommandSpec {
    CommandSpec(
      name, arity: -3, flags: "write blocking fast", keys: (1, -2, 1),
      blocks: { wait(for: $0.dropFirst().dropLast(), timeout: $0[$0.count - 1]) }, body: popFirst)
  }

  private static func wait(for keys: ArraySlice<Bytes>, timeout: Bytes) -> CommandSpec.Wait? {
    do {
      return CommandSpec.Wait(keys: Array(keys), milliseconds: try timeout.timeoutMilliseconds())
    } catch { return nil }
  }

  // MARK: Ranges

  private static func select(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> (table: MemberTable, ranks: Range<Int>)
  {
    let unit = SortedRange.unit(in: arguments[0].keyword) ?? .rank
    let range = try SortedRange(unit, min: arguments[2], max: arguments[3])
    let table = try Shared.table(arguments, dataset)
    return (table, try range.ranks(in: table))
  }

  private static func count(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .count(try select(arguments, dataset).ranks.count)
  }

  private static func remove(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let (table, ranks) = try select(arguments, dataset)
    try table.remove(ranks: ranks)
    return .count(ranks.count)
  }

  private static func range(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let name = arguments[0].keyword
    let source = name == "zrangestore" ? 2 : 1
    let options = try RangeOptions(name, arguments[(source + 3)...])
    var first = arguments[source + 1]
    var second = arguments[source + 2]
    if options.isReversed, options.unit != nil { swap(&first, &second) }
    let range = try SortedRange(options.unit ?? .rank, min: first, max: second)
    let table = try MemberTable.openOrEmpty(arguments[source], .zset, in: dataset)
    let ranks = options.limit(try range.ranks(in: table, isReversed: options.isReversed))
    let entries = try table.entries(ranks: ranks, descending: options.isReversed)
    guard source == 2 else {
      return try Shared.list(entries, .zset, withValues: options.hasScores, dataset)
    }
    try MemberTable.store(entries, at: arguments[1], .zset, in: dataset)
    return .count(entries.count)
  }

  // MARK: Pops

  /// Pops from the first key that exists.
  private static func take(
    _ amount: Int, from keys: ArraySlice<Bytes>, highest: Bool, isBlocking: Bool, _ dataset: Dataset
  ) throws(CommandError) -> (key: Bytes, entries: [MemberTable.Entry])? {
    for key in keys {
      guard let table = try MemberTable.open(key, .zset, in: dataset) else { continue }
      let all = 0..<table.count
      let ranks = highest ? all.suffix(amount) : all.prefix(amount)
      let entries = try table.entries(ranks: ranks, descending: highest)
      try table.remove(ranks: ranks)
      if isBlocking {
        var undo: [Bytes] = ["ZADD", key, "NX"]
        for entry in entries {
          undo += [try Score(encoded: entry.value).text(in: dataset), entry.member]
        }
        dataset.undo.append(undo)
      }
      return (key, entries)
    }
    return nil
  }

  private static func pop(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let amount = try arguments.popCount()
    let highest = arguments[0].keyword == "zpopmax"
    let taken = try take(
      amount ?? 1, from: arguments[1...1], highest: highest, isBlocking: false, dataset)
    return try Shared.list(
      taken?.entries ?? [], .zset, withValues: true, nests: amount == nil ? false : nil, dataset)
  }

  private static func popFirst(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    _ = try arguments[arguments.count - 1].timeoutMilliseconds()
    let keys = arguments.dropFirst().dropLast()
    let highest = arguments[0].keyword == "bzpopmax"
    guard let (key, entries) = try take(1, from: keys, highest: highest, isBlocking: true, dataset)
    else { return .nullArray }
    let score = try Score(encoded: entries[0].value).text(in: dataset)
    return .array([.bulk(key), .bulk(entries[0].member), .double(score)])
  }

  private static func popMany(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let isBlocking = arguments[0].keyword == "bzmpop"
    let pop = try MultiPop(arguments[(isBlocking ? 2 : 1)...])
    if isBlocking { _ = try arguments[1].timeoutMilliseconds() }
    let taken = try take(
      pop.count, from: pop.keys, highest: pop.highest, isBlocking: isBlocking, dataset)
    guard let (key, entries) = taken else { return .nullArray }
    return .array([
      .bulk(key), try Shared.list(entries, .zset, withValues: true, nests: true, dataset),
    ])
  }
}

/// The options of `ZRANGE` and its variants.
private struct RangeOptions {
  /// `nil` for a range of ranks.
  var unit: SortedRange.Unit?
  var isReversed: Bool
  var hasScores = false
  private var offset = 0
  private var count = -1

  init(_ name: String, _ arguments: ArraySlice<Bytes>) throws(CommandError) {
    unit = SortedRange.unit(in: name)
    isReversed = name.hasPrefix("zrev")
    let isGeneral = name == "zrange" || name == "zrangestore"
    var rest = arguments
    while let option = rest.popFirst() {
      switch option.keyword {
      case "withscores" where name != "zrangestore": hasScores = true
      case "limit" where rest.count >= 2:
        offset = Int(try rest.removeFirst().integer())
        count = Int(try rest.removeFirst().integer())
      case "rev" where isGeneral && !isReversed: isReversed = true
      case "byscore" where isGeneral && unit == nil: unit = .score
      case "bylex" where isGeneral && unit == nil: unit = .lex
      default: throw .syntax
      }
    }
    guard unit != nil || count == -1 else {
      throw CommandError(
        "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
    }
    guard unit != .lex || !hasScores else {
      throw CommandError("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
    }
  }

  /// Applies `LIMIT`.
  func limit(_ ranks: Range<Int>) -> Range<Int> {
    guard unit != nil else { return ranks }
    guard offset >= 0 else { return 0..<0 }
    let count = count < 0 ? .max : count
    return isReversed ? ranks.dropLast(offset).suffix(count) : ranks.dropFirst(offset).prefix(count)
  }
}
