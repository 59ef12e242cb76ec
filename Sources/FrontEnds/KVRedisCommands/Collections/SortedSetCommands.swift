internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on sorted sets.
enum SortedSetCommands {
  private typealias Shared = MemberCommands

  static let specs: [CommandSpec] =
    SortedRangeCommands.specs + [
      Shared.spec("zadd", -4, "write denyoom fast", add),
      Shared.spec("zcard", 2, "readonly fast", Shared.count),
      Shared.spec("zincrby", 4, "write denyoom fast", add),
      Shared.spec("zmscore", -3, "readonly fast", Shared.getMany),
      Shared.spec("zrandmember", -2, "readonly", Shared.random),
      Shared.spec("zrank", -3, "readonly fast", rank),
      Shared.spec("zrem", -3, "write fast", Shared.remove),
      Shared.spec("zrevrank", -3, "readonly fast", rank),
      Shared.spec("zscan", -3, "readonly", Shared.scan),
      Shared.spec("zscore", 3, "readonly fast", Shared.get),
    ] + combinations

  private static var combinations: [CommandSpec] {
    ["zdiff", "zinter", "zintercard", "zunion"].map { name in
      CommandSpec(
        name, arity: -3, flags: "readonly movablekeys", movableKeys: { $0.countedKeys(at: 1) },
        body: combine)
    }
      + ["zdiffstore", "zinterstore", "zunionstore"].map { name in
        CommandSpec(
          name, arity: -4, flags: "write denyoom movablekeys", keys: (1, 1, 1),
          movableKeys: { [$0[1]] + $0.countedKeys(at: 2) }, body: combine)
      }
  }

  private static func add(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let request = try Addition(arguments)
    let options = request.options
    let table = try Shared.table(arguments, dataset)
    let before = table.count
    var changed = 0
    var last = Score?.none
    for (member, given) in request.pairs {
      let old = try table.value(of: member).map { Score(encoded: $0).value }
      guard !options.contains(old == nil ? .xx : .nx) else { continue }
      var score = given
      if let old {
        if options.contains(.incr) { score += old }
        guard !score.isNaN else { throw CommandError("ERR resulting score is not a number (NaN)") }
        if options.contains(.gt) && score <= old || options.contains(.lt) && score >= old {
          continue
        }
      }
      last = Score(score)
      guard score != old else { continue }
      try table.set(member, to: Score(score).stored)
      changed += 1
    }
    if changed > 0 { try table.save() }
    guard options.contains(.incr) else {
      return .count(options.contains(.ch) ? changed : table.count - before)
    }
    guard let last else { return .null }
    return .double(try last.text(in: dataset))
  }

  private static func rank(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let name = arguments[0].keyword
    let hasScore = arguments.count == 4
    guard arguments.count <= 4 else { throw .arity(name) }
    guard !hasScore || arguments[3].keyword == "withscore" else { throw .syntax }
    let table = try Shared.table(arguments, dataset)
    guard let score = try table.value(of: arguments[2]) else {
      return hasScore ? .nullArray : .null
    }
    let rank = try table.rank(score: score, member: arguments[2])
    let reply = RESPValue.count(name == "zrank" ? rank : table.count - 1 - rank)
    return hasScore ? .array([reply, .double(try Score(encoded: score).text(in: dataset))]) : reply
  }

  private static func combine(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let name = arguments[0].keyword
    let stores = name.hasSuffix("store")
    let counts = name == "zintercard"
    var rest = arguments[(stores ? 2 : 1)...]
    let count = Int(try rest.removeFirst().integer())
    guard count > 0 else {
      throw CommandError("ERR at least 1 input key is needed for '\(name)' command")
    }
    guard count <= rest.count else { throw .syntax }
    var combination = try Combination(name, of: rest.prefix(count), in: dataset)
    rest.removeFirst(count)
    let isWeighted = combination.operation != .diff && !counts
    var hasScores = false
    var limit = 0
    while let option = rest.popFirst() {
      switch option.keyword {
      case "weights" where isWeighted && rest.count >= count:
        for index in 0..<count {
          guard let weight = Score(rest.removeFirst()) else {
            throw CommandError("ERR weight value is not a float")
          }
          combination.operands[index].weight = weight.value
        }
      case "aggregate" where isWeighted && !rest.isEmpty:
        guard let aggregate = Combination.Aggregate(rawValue: rest.removeFirst().keyword) else {
          throw .syntax
        }
        combination.aggregate = aggregate
      case "withscores" where !stores && !counts: hasScores = true
      case "limit" where counts && !rest.isEmpty: limit = try Combination.limit(rest.removeFirst())
      default: throw .syntax
      }
    }
    var result = try combination.result(limit: limit)
    if counts { return .count(result.count) }
    if !stores {
      try dataset.chargeSorting(result.lazy.map(\.member))
      result.sort { ($0.score, $0.member) < ($1.score, $1.member) }
    }
    let entries = result.map {
      MemberTable.Entry(
        member: $0.member, value: stores ? Score($0.score).stored : Score($0.score).encoded)
    }
    guard stores else { return try Shared.list(entries, .zset, withValues: hasScores, dataset) }
    try MemberTable.store(entries, at: arguments[1], .zset, in: dataset)
    return .count(entries.count)
  }
}

/// The arguments of `ZADD` or `ZINCRBY`.
private struct Addition {
  enum Option: String { case nx, xx, gt, lt, ch, incr }

  var options: Set<Option>
  var pairs: [(member: Bytes, score: Double)] = []

  init(_ arguments: [Bytes]) throws(CommandError) {
    options = arguments[0].keyword == "zincrby" ? [.incr] : []
    var rest = arguments[2...]
    while let option = rest.first.flatMap({ Option(rawValue: $0.keyword) }) {
      options.insert(option)
      rest.removeFirst()
    }
    guard !rest.isEmpty, rest.count.isMultiple(of: 2) else { throw .syntax }
    guard !options.contains(.nx) || !options.contains(.xx) else {
      throw CommandError("ERR XX and NX options at the same time are not compatible")
    }
    guard [.gt, .lt, .nx].count(where: options.contains) <= 1 else {
      throw CommandError("ERR GT, LT, and/or NX options at the same time are not compatible")
    }
    guard !options.contains(.incr) || rest.count == 2 else {
      throw CommandError("ERR INCR option supports a single increment-element pair")
    }
    while let text = rest.popFirst() {
      guard let score = Score(text) else { throw .notAFloat }
      pairs.append((rest.removeFirst(), score.value))
    }
  }
}
