internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on all keys of a database, as the leader executes them. Outside scripts and
/// transactions, the front end lists keys itself, in pages.
struct WholeDatabase {
  /// How the keys of a large database are deleted. Watchers see only `byKeys`.
  enum Flush { case byKeys, byRange }

  static let specs: [CommandSpec] = [
    spec("dbsize", arity: 1, "readonly fast"), spec("flushdb", arity: -1, "write"),
    spec("keys", arity: 2, "readonly"), spec("randomkey", arity: 1, "readonly"),
    spec("scan", arity: -2, "readonly"),
    CommandSpec("flushall", .database, arity: -1, flags: "write"),
    // The connection or the script replaces the reply by the number of subscribers.
    CommandSpec(
      "publish", arity: 3, flags: "pubsub may_replicate fast", movableKeys: { [$0[1]] },
      body: { arguments, dataset throws(CommandError) in
        try dataset.publish(arguments[2], to: arguments[1])
        return .count(0)
      }),
  ]

  /// Maximum number of uncounted keys that a command counts itself. With more, it must be retried.
  private static var countedKeys: Int { 16_384 }

  let dataset: Dataset

  private static func spec(_ name: String, arity: Int, _ flags: String) -> CommandSpec {
    let body: CommandSpec.Body = { arguments, dataset throws(CommandError) in
      let command = try DatabaseCommand(name, arguments: arguments)
      guard dataset.context.shard == nil else { throw dataset.interrupt(.refused(.crossSlot)) }
      return try WholeDatabase(dataset: dataset).run(command)
    }
    return CommandSpec(name, .database, arity: arity, flags: flags, body: body)
  }

  private func run(_ command: DatabaseCommand) throws(CommandError) -> RESPValue {
    switch command {
    case .scan(_, let pattern, _, let type):
      // A scan may repeat keys, so the complete list is a valid last page for any cursor.
      return .array([.bulk("0"), .array(try keys(pattern, type: type).map(RESPValue.bulk))])
    case .keys(let pattern): return .array(try keys(pattern).map(RESPValue.bulk))
    case .randomKey:
      let keys = try keys(nil, limit: Limits.pageRecords)
      return keys.isEmpty ? .null : .bulk(keys[Int(dataset.random.below(UInt64(keys.count)))])
    case .size:
      var summary = try storedSummary()
      for key in unappliedKeys() {
        let stored = try dataset.read { () throws(ReadFailure) in try dataset.reader.record(key) }
        let written = dataset.unapplied(key, isRow: false) ?? nil
        summary.replace(key, deadline: stored?.deadline, by: written?.deadline)
      }
      return .count(Int(clamping: summary.keys))
    case .flush, .flushAll:
      try flush(.byKeys, within: dataset.limits)
      return .ok
    }
  }

  /// The counters of the applied state.
  func storedSummary() throws(CommandError) -> DatabaseSummary {
    try dataset.require(.read, Bytes())
    // The first entry makes the replicas start counting.
    if dataset.context.summary == nil { dataset.needsEntry = true }
    var summary = dataset.context.summary ?? DatabaseSummary()
    guard let start = summary.uncounted.take() else { return summary }
    var counted = 0
    try scan(from: start, to: nil) { key, record throws(CommandError) in
      counted += 1
      guard counted <= Self.countedKeys else { throw dataset.interrupt(.refused(.stillCounting)) }
      summary.replace(key, deadline: nil, by: record.lease == 0 ? record.deadline : 0)
      return true
    }
    return summary
  }

  /// A flush of more than half of the keys that `limits` allows is a range deletion.
  func flush(_ method: Flush, within limits: UnitLimits) throws(CommandError) {
    try dataset.require(.write, Bytes())
    let most = limits.writtenKeys / 2
    let keys = try keys(nil, limit: most + 1)
    guard keys.count > most || keys.reduce(0, { $0 + $1.count }) > 128 * most
    else {
      for key in keys { try dataset.delete(key) }
      return try UnconfirmedPops(dataset: dataset).removeAll()
    }
    if dataset.context.hasLocks {
      let all = Footprint(dataset.context.keyspace, writes: [KeyRange(from: Bytes(), to: nil)])
      throw dataset.interrupt(.read(.locked(all)))
    }
    guard method == .byRange, dataset.effectBytes == 0,
      dataset.reader.claim(on: nil) == .none
    else { throw dataset.interrupt(.tooLarge(limits.writesTooLarge)) }
    try dataset.flush()
  }

  /// Returns the matching keys in order, or some of them if there are more than `limit`.
  private func keys(_ pattern: GlobPattern?, type: String? = nil, limit: Int = .max)
    throws(CommandError) -> [Bytes]
  {
    let prefix = pattern?.literalPrefix ?? Bytes()
    try dataset.require(.read, prefix)
    var found: [Bytes] = []
    func add(_ key: Bytes, _ record: Record?) throws(CommandError) {
      if pattern != nil { try dataset.charge(key.count * key.count) }
      guard let record = dataset.live(key, record), pattern?.matches(key) != false,
        type == nil || type == record.head?.kind.rawValue ?? "string"
      else { return }
      try dataset.chargeMemory(key.count + 64)
      found.append(key.detached())
    }
    for key in unappliedKeys() where found.count < limit {
      try add(key, dataset.unapplied(key, isRow: false) ?? nil)
    }
    try scan(from: prefix, to: KeyOrder.end(ofPrefix: prefix)) { key, record throws(CommandError) in
      guard found.count < limit else { return false }
      if dataset.unapplied(key, isRow: false) == nil { try add(key, record) }
      return true
    }
    return found.sorted()
  }

  /// The distinct keys with unapplied writes.
  private func unappliedKeys() -> [Bytes] {
    var seen: Set<Bytes> = []
    return (dataset.context.unapplied + [dataset.entry]).flatMap(\.writes.all)
      .filter { !$0.isRow && seen.insert($0.name).inserted }.map(\.name)
  }

  private func scan(
    from start: Bytes, to end: Bytes?, _ visit: (Bytes, Record) throws(CommandError) -> Bool
  ) throws(CommandError) {
    var next = start
    while true {
      let page = try dataset.read { () throws(ReadFailure) in
        try dataset.reader.records(from: next, to: end)
      }
      guard let last = page.last else { return }
      for scanned in page {
        try dataset.charge(1024 + scanned.record.value.count)
        guard try visit(scanned.key, scanned.record) else { return }
      }
      next = Bytes(last.key.array + [0])
    }
  }
}
