internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands that list, acknowledge and claim the pending entries of a consumer group.
enum PendingCommands {
  static let specs: [CommandSpec] = [
    CommandSpec("xack", arity: -4, flags: "write fast", keys: (1, 1, 1), body: acknowledge),
    CommandSpec("xpending", arity: -3, flags: "readonly", keys: (1, 1, 1), body: list),
    CommandSpec("xclaim", arity: -6, flags: "write fast", keys: (1, 1, 1), body: claim),
    CommandSpec("xautoclaim", arity: -6, flags: "write fast", keys: (1, 1, 1), body: claimIdle),
  ]

  private static func open(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> ConsumerGroup
  {
    let stream = try StoredStream(arguments[1], in: dataset)
    if let group = try ConsumerGroup.open(arguments[2], in: stream) { return group }
    throw .noKey(arguments[1], orGroup: arguments[2])
  }

  private static func acknowledge(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    try dataset.require(.write, arguments[1])
    let stream = try StoredStream(arguments[1], in: dataset)
    guard let group = try ConsumerGroup.open(arguments[2], in: stream) else { return .count(0) }
    var count = 0
    for id in arguments[3...] where try group.acknowledge(StreamID(parsing: id)) { count += 1 }
    try group.save()
    return .count(count)
  }

  private static func list(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard arguments.count > 3 else { return try summarize(open(arguments, dataset)) }
    guard (6...9).contains(arguments.count) else { throw .syntax }
    let isFiltered = arguments[3].keyword == "idle"
    let idle = isFiltered ? try arguments[4].integer() : 0
    let rest = Array(arguments.dropFirst(isFiltered ? 5 : 3))
    guard rest.count >= 3 else { throw .syntax }
    let count = Int(try rest[2].integer())
    let start = try StreamID.bound(rest[0], isStart: true)
    let end = try StreamID.bound(rest[1], isStart: false)
    let group = try open(arguments, dataset)
    let ranks = try group.pendingRanks(of: rest.dropFirst(3).first, from: start, through: end)
    return .array(
      try group.pending(at: ranks, idleFor: idle, limit: count).map { entry in
        .array([
          .bulk(entry.id.text), .bulk(entry.consumer),
          .integer(group.milliseconds(since: entry.deliveredAt)), .integer(entry.deliveries),
        ])
      })
  }

  private static func summarize(_ group: ConsumerGroup) throws(CommandError) -> RESPValue {
    let ranks = try group.pendingRanks()
    guard let first = try group.pending(at: ranks.prefix(1)).first,
      let last = try group.pending(at: ranks.suffix(1)).first
    else { return .array([.count(0), .null, .null, .nullArray]) }
    var owners: [RESPValue] = []
    for consumer in try group.consumers() {
      let count = try group.pendingRanks(of: consumer.name).count
      if count > 0 { owners.append(.array([.bulk(consumer.name), .bulk(Bytes(String(count)))])) }
    }
    return .array([.count(ranks.count), .bulk(first.id.text), .bulk(last.id.text), .array(owners)])
  }

  private static func claim(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    try dataset.require(.write, arguments[1])
    let group = try open(arguments, dataset)
    var claim = try StreamClaim(arguments)
    var rest = arguments.dropFirst(5)
    while let text = rest.first, let id = try? StreamID(parsing: text) {
      claim.ids.append(id)
      rest.removeFirst()
    }
    while let option = rest.popFirst() {
      switch option.keyword {
      case "force": claim.isForced = true
      case "justid": claim.returnsOnlyIDs = true
      case "idle" where !rest.isEmpty:
        claim.deliveredAt = try group.now &- claim.number(rest.removeFirst(), "IDLE option")
      case "time" where !rest.isEmpty:
        claim.deliveredAt = try claim.number(rest.removeFirst(), "TIME option")
      case "retrycount" where !rest.isEmpty:
        claim.deliveries = try claim.number(rest.removeFirst(), "RETRYCOUNT option")
      case "lastid" where !rest.isEmpty: claim.lastID = try StreamID(parsing: rest.removeFirst())
      default: throw CommandError("ERR Unrecognized XCLAIM option '\(option.excerpt())'")
      }
    }
    return .array(try claim.run(in: group).claimed)
  }

  private static func claimIdle(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    var claim = try StreamClaim(arguments)
    let start = try StreamID.bound(arguments[5], isStart: true)
    var rest = arguments.dropFirst(6)
    var count = 100
    while let option = rest.popFirst() {
      switch option.keyword {
      case "justid": claim.returnsOnlyIDs = true
      case "count" where !rest.isEmpty:
        count = Int((try? rest.removeFirst().integer()) ?? 0)
        guard (1...Int.max / 16).contains(count) else {
          throw CommandError("ERR COUNT must be > 0")
        }
      default: throw .syntax
      }
    }
    try dataset.require(.write, arguments[1])
    let group = try open(arguments, dataset)
    var unvisited = try group.pendingRanks(from: start)
    var budget = DeliveryBudget()
    // As in Valkey, one call examines ten times as many entries as it may return.
    try group.visitPending(unvisited.prefix(10 * count)) { entry throws(CommandError) in
      unvisited = unvisited.dropFirst()
      if !claim.isDue(entry, in: group), try group.stream.contains(entry.id) { return true }
      try dataset.chargeMemory(128)
      claim.ids.append(entry.id)
      let reply = claim.returnsOnlyIDs ? nil : try group.stream.reply(for: entry.id)
      return claim.ids.count < count && budget.spend(on: reply, for: arguments[3], of: group)
    }
    let cursor = try group.pending(at: unvisited.prefix(1)).first?.id ?? .zero
    let (claimed, deleted) = try claim.run(in: group)
    return .array([.bulk(cursor.text), .array(claimed), .array(deleted)])
  }
}

/// A transfer of pending entries to one consumer, by `XCLAIM` or `XAUTOCLAIM`.
private struct StreamClaim {
  private let command: String
  private let consumer: Bytes
  private var minimumIdle: Int64 = 0
  var ids: [StreamID] = []
  /// Whether it also takes entries that are not pending.
  var isForced = false
  var returnsOnlyIDs = false
  /// A negative number selects the default, and so does a time in the future.
  var deliveredAt: Int64 = -1
  var deliveries: Int64 = -1
  /// The group advances to at least this ID.
  var lastID = StreamID.zero

  init(_ arguments: [Bytes]) throws(CommandError) {
    command = arguments[0].keyword
    consumer = arguments[3]
    minimumIdle = try number(arguments[4], "min-idle-time")
  }

  func number(_ argument: Bytes, _ name: String) throws(CommandError) -> Int64 {
    if let number = try? argument.integer() { return number }
    throw CommandError("ERR Invalid \(name) argument for \(command.uppercased())")
  }

  func isDue(_ entry: PendingEntry, in group: ConsumerGroup) -> Bool {
    group.milliseconds(since: entry.deliveredAt) >= minimumIdle
  }

  /// An entry that the stream no longer has stops being pending, and is listed in `deleted`.
  func run(in group: ConsumerGroup) throws(CommandError)
    -> (claimed: [RESPValue], deleted: [RESPValue])
  {
    let owner = try group.join(consumer)
    let time = (0...group.now).contains(deliveredAt) ? deliveredAt : group.now
    var claimed: [RESPValue] = []
    var deleted: [RESPValue] = []
    for id in ids {
      guard try group.stream.contains(id) else {
        if try group.acknowledge(id) { deleted.append(.bulk(id.text)) }
        continue
      }
      let old = try group.pending(id)
      guard old.map({ isDue($0, in: group) }) ?? isForced else { continue }
      let count = deliveries >= 0 ? deliveries : (old?.deliveries ?? 1) &+ (returnsOnlyIDs ? 0 : 1)
      try group.assign(
        PendingEntry(id: id, consumer: consumer, deliveredAt: time, deliveries: count))
      let entry = returnsOnlyIDs ? nil : try group.stream.reply(for: id)
      claimed.append(entry ?? .bulk(id.text))
    }
    group.lastID = max(group.lastID, lastID)
    try group.save(after: owner, hasResult: !claimed.isEmpty, isActive: !claimed.isEmpty)
    return (claimed, deleted)
  }
}
