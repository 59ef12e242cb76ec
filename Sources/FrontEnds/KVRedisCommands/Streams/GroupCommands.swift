internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands that manage consumer groups and read through them.
enum GroupCommands {
  static let specs: [CommandSpec] = [
    CommandSpec(
      "xgroup", arity: -2, flags: "write movablekeys", movableKeys: StreamSubcommands.keys,
      checkSubcommand: StreamSubcommands.group.check, body: manage),
    CommandSpec(
      "xreadgroup", arity: -7, flags: "write blocking movablekeys",
      movableKeys: { (try? StreamReadOptions($0).keys) ?? [] },
      blocks: { try? StreamReadOptions($0).wait }, body: read),
  ]

  // MARK: XGROUP

  private static func manage(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let action = arguments[1].keyword
    guard action != "help" else { return StreamSubcommands.group.help }
    let (createsStream, entriesRead) = try options(arguments)
    try dataset.require(.write, arguments[2])
    let existing = try StoredStream(arguments[2], in: dataset)
    guard existing != nil || createsStream else {
      throw CommandError(
        "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to"
          + " use the MKSTREAM option to create an empty stream automatically.")
    }
    let stream = existing ?? StoredStream(creating: arguments[2], in: dataset)
    switch (action, try ConsumerGroup.open(arguments[3], in: stream)) {
    case ("create", let known):
      guard arguments.count <= 8 else { break }
      let id = arguments[4] == "$" ? stream.lastID : try StreamID(parsing: arguments[4])
      guard known == nil else { throw CommandError("BUSYGROUP Consumer Group name already exists") }
      return try move(ConsumerGroup(creating: arguments[3], in: stream), to: id, entriesRead)
    case ("destroy", let group):
      try group?.destroy()
      return .flag(group != nil)
    case (_, nil): throw .noGroup(arguments[3], in: arguments[2])
    case ("setid", let group?) where arguments.count <= 7:
      let named: [Bytes: StreamID] = ["$": stream.lastID, "-": .zero, "+": .max]
      let id = if let id = named[arguments[4]] { id } else { try StreamID(parsing: arguments[4]) }
      return try move(group, to: id, entriesRead)
    case ("createconsumer", let group?):
      guard try group.consumer(arguments[4]) == nil else { return .flag(false) }
      _ = try group.join(arguments[4])
      try group.save()
      return .flag(true)
    case ("delconsumer", let group?):
      let pending = try group.removeConsumer(arguments[4])
      try group.save()
      return .count(pending)
    default: break
    }
    throw StreamSubcommands.group.invalidOptions(in: arguments)
  }

  private static func options(_ arguments: [Bytes]) throws(CommandError)
    -> (createsStream: Bool, entriesRead: Int64?)
  {
    var rest = arguments.dropFirst(5)
    var createsStream = false
    var count: Int64 = -1
    while let option = rest.popFirst() {
      switch option.keyword {
      case "mkstream" where arguments[1].keyword == "create": createsStream = true
      case "entriesread" where !rest.isEmpty:
        count = try rest.removeFirst().integer()
        if count < -1 { throw CommandError("ERR value for ENTRIESREAD must be positive or -1") }
      default: throw StreamSubcommands.group.invalidOptions(in: arguments)
      }
    }
    return (createsStream, count < 0 ? nil : count)
  }

  private static func move(
    _ group: ConsumerGroup, to id: StreamID, _ entriesRead: Int64?
  ) throws(CommandError) -> RESPValue {
    group.lastID = id
    group.entriesRead = entriesRead
    try group.save()
    return .ok
  }

  // MARK: XREADGROUP

  private static func read(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let options = try StreamReadOptions(arguments)
    guard let reader = options.reader else {
      throw CommandError("ERR Missing GROUP option for XREADGROUP")
    }
    for key in options.keys { try dataset.require(.write, key) }
    var results: [(RESPValue, RESPValue)] = []
    var budget = DeliveryBudget()
    for (key, id) in zip(options.keys, options.ids) {
      let stream = try StoredStream(key, in: dataset)
      // Unlike a blocked pop, a blocked consumer fails if its key gets another type.
      if stream == nil, try dataset.record(key) != nil { throw .wrongType }
      guard let group = try ConsumerGroup.open(reader.group, in: stream) else {
        throw .noKey(key, orGroup: reader.group, suffix: " in XREADGROUP with GROUP option")
      }
      let start = try historyStart(id)
      let consumer = try group.join(reader.consumer)
      let entries =
        if let start {
          try redeliver(from: start, to: consumer, of: group, count: options.count, &budget)
        } else {
          try deliver(to: consumer, of: group, options, &budget)
        }
      let isActive = start == nil && !entries.isEmpty && options.needsAcknowledgement
      try group.save(after: consumer, hasResult: !entries.isEmpty, isActive: isActive)
      if start != nil || !entries.isEmpty { results.append((.bulk(key), .array(entries))) }
    }
    return StreamCommands.reply(toRead: results, in: dataset)
  }

  /// Returns `nil` if the ID asks for new entries. In Valkey, the highest ID does so too.
  private static func historyStart(_ id: Bytes) throws(CommandError) -> StreamID? {
    guard id != "$", id != "+" else {
      throw CommandError(
        "ERR The \(id.excerpt()) ID is meaningless in the context of XREADGROUP: you want to read"
          + " the history of this consumer by specifying a proper ID, or use the > ID to get new"
          + " messages. The \(id.excerpt()) ID would just return an empty result set.")
    }
    return id == ">" ? nil : try StreamID(parsing: id).next
  }

  private static func deliver(
    to consumer: Consumer, of group: ConsumerGroup, _ options: StreamReadOptions,
    _ budget: inout DeliveryBudget
  ) throws(CommandError) -> [RESPValue] {
    let stream = group.stream
    let ranks = try stream.ranks(after: group.lastID).prefix(options.count)
    guard !ranks.isEmpty else { return [] }
    let firstID = try stream.firstID()
    var replies: [RESPValue] = []
    try stream.entries.visit(ranks) { entry throws(CommandError) in
      let id = try StreamID(stored: entry.key)
      group.advance(to: id, firstID: firstID)
      if options.needsAcknowledgement {
        try group.assign(PendingEntry(id: id, consumer: consumer.name, deliveredAt: group.now))
      }
      let reply = try stream.reply(for: entry)
      replies.append(reply)
      return budget.spend(on: reply, for: consumer.name, of: group)
    }
    return replies
  }

  private static func redeliver(
    from start: StreamID, to consumer: Consumer, of group: ConsumerGroup, count: Int,
    _ budget: inout DeliveryBudget
  ) throws(CommandError) -> [RESPValue] {
    let ranks = try group.pendingRanks(of: consumer.name, from: start).prefix(count)
    var replies: [RESPValue] = []
    var existing: [PendingEntry] = []
    try group.visitPending(ranks) { entry throws(CommandError) in
      try group.stream.dataset.chargeMemory(256 + entry.consumer.count)
      let reply = try group.stream.reply(for: entry.id)
      replies.append(reply ?? .array([.bulk(entry.id.text), .nullArray]))
      if reply != nil { existing.append(entry) }
      return budget.spend(
        on: reply, for: consumer.name, of: group, limit: DeliveryBudget.historyBytes)
    }
    for var entry in existing {
      entry.deliveredAt = group.now
      entry.deliveries &+= 1
      try group.assign(entry)
    }
    return replies
  }
}

extension CommandError {
  static func noGroup(_ group: Bytes, in key: Bytes) -> Self {
    Self("NOGROUP No such consumer group '\(group.excerpt())' for key name '\(key.excerpt())'")
  }

  static func noKey(_ key: Bytes, orGroup group: Bytes, suffix: String = "") -> Self {
    Self("NOGROUP No such key '\(key.excerpt())' or consumer group '\(group.excerpt())'\(suffix)")
  }
}
