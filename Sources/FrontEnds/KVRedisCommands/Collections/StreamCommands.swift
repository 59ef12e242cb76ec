internal import KVBase
internal import KVCommand
internal import KVRESP

/// The commands on streams, without consumer groups.
///
/// An entry's key is its `StreamID`. Its value has the fields and their values, each after its
/// length as a varint. `StoredCollection.extra` is the highest ID that was ever added.
enum StreamCommands {
  static let specs: [CommandSpec] = [
    CommandSpec("xadd", arity: -5, flags: "write denyoom fast", keys: (1, 1, 1), body: add),
    CommandSpec("xdel", arity: -3, flags: "write fast", keys: (1, 1, 1), body: delete),
    CommandSpec("xtrim", arity: -4, flags: "write", keys: (1, 1, 1), body: trim),
    CommandSpec("xlen", arity: 2, flags: "readonly fast", keys: (1, 1, 1), body: length),
    CommandSpec(
      "xinfo", arity: -2, flags: "readonly movablekeys",
      movableKeys: { Array($0.dropFirst(2).prefix(1)) }, body: describe),
    CommandSpec(
      "xrange", arity: -4, flags: "readonly", keys: (1, 1, 1),
      body: { arguments, dataset throws(CommandError) in
        try range(arguments, descending: false, dataset)
      }),
    CommandSpec(
      "xrevrange", arity: -4, flags: "readonly", keys: (1, 1, 1),
      body: { arguments, dataset throws(CommandError) in
        try range(arguments, descending: true, dataset)
      }),
    CommandSpec(
      "xread", arity: -4, flags: "readonly blocking movablekeys",
      movableKeys: { (try? StreamReadOptions($0).keys) ?? [] },
      blocks: { try? StreamReadOptions($0).wait }, body: read),
  ]

  private static func add(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let options = try StreamWriteOptions(arguments, adds: true)
    guard !options.fields.isEmpty, options.fields.count.isMultiple(of: 2) else {
      throw .arity("xadd")
    }
    if case (0, 0)? = options.id {
      throw CommandError("ERR The ID specified in XADD must be greater than 0-0")
    }
    let existing = try StoredCollection.open(arguments[1], .stream, in: dataset)
    guard existing != nil || options.createsStream else { return .null }
    let stream = existing ?? StoredCollection(arguments[1], .stream, in: dataset)
    let last = existing == nil ? .zero : try StreamID(stored: stream.extra)
    guard let next = last.next else {
      throw CommandError(
        "ERR The stream has exhausted the last possible ID, unable to add more items")
    }
    var id = max(next, StreamID(dataset.context.wallMilliseconds, 0))
    if let (milliseconds, sequence) = options.id {
      id = StreamID(
        milliseconds, sequence ?? (milliseconds == next.milliseconds ? next.sequence : 0))
    }
    guard id > last else {
      throw CommandError(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item")
    }
    var writer = ByteWriter(capacity: options.fields.reduce(0) { $0 + 3 + $1.count })
    for field in options.fields { writer.append(counted: field) }
    stream.extra = id.stored
    try stream.tree.set(stream.extra, to: writer.take())
    _ = try options.trim(stream.tree)
    try stream.save()
    return .bulk(id.text)
  }

  private static func delete(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard let stream = try StoredCollection.open(arguments[1], .stream, in: dataset) else {
      return .integer(0)
    }
    let before = stream.tree.count
    for id in arguments[2...] { try stream.tree.remove(StreamID(parsing: id).stored) }
    if stream.tree.count < before { try stream.save() }
    return .count(before - stream.tree.count)
  }

  private static func trim(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let options = try StreamWriteOptions(arguments, adds: false)
    guard let stream = try StoredCollection.open(arguments[1], .stream, in: dataset) else {
      return .integer(0)
    }
    let removed = try options.trim(stream.tree)
    if removed > 0 { try stream.save() }
    return .count(removed)
  }

  private static func length(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    .count(try StoredCollection.open(arguments[1], .stream, in: dataset)?.tree.count ?? 0)
  }

  /// Answers `XINFO STREAM` with those of Valkey's fields that a stream stores.
  private static func describe(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    guard arguments.count == 3, arguments[1].keyword == "stream" else {
      throw CommandError(
        "ERR unsupported command 'xinfo': kvstore has no consumer groups, and supports only XINFO"
          + " STREAM without FULL")
    }
    guard let stream = try StoredCollection.open(arguments[2], .stream, in: dataset) else {
      throw CommandError("ERR no such key")
    }
    let all = 0..<stream.tree.count
    func entry(_ ranks: Range<Int>) throws(CommandError) -> RESPValue {
      guard let element = try stream.tree.elements(ranks).first else { return .null }
      return try Self.entry(element, dataset)
    }
    let last = try StreamID(stored: stream.extra)
    return .map([
      (.bulk("length"), .count(all.count)), (.bulk("last-generated-id"), .bulk(last.text)),
      (.bulk("groups"), .count(0)), (.bulk("first-entry"), try entry(all.prefix(1))),
      (.bulk("last-entry"), try entry(all.suffix(1))),
    ])
  }

  private static func range(
    _ arguments: [Bytes], descending: Bool, _ dataset: Dataset
  ) throws(CommandError) -> RESPValue {
    let start = try bound(arguments[descending ? 3 : 2], isStart: true)
    let end = try bound(arguments[descending ? 2 : 3], isStart: false)
    var rest = arguments.dropFirst(4)
    var count = Int.max
    while let option = rest.popFirst() {
      guard option.keyword == "count", let value = rest.popFirst() else { throw .syntax }
      count = Int(try value.integer())
    }
    guard let tree = try StoredCollection.open(arguments[1], .stream, in: dataset)?.tree else {
      return .array([])
    }
    guard count > 0 else { return .nullArray }
    let first = try tree.rank(of: start.stored).rank
    let all = first..<max(first, try rank(after: end, in: tree))
    let ranks = descending ? all.suffix(count) : all.prefix(count)
    return try entries(tree.elements(ranks, descending: descending), dataset)
  }

  private static func read(_ arguments: [Bytes], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    let options = try StreamReadOptions(arguments)
    var results: [(RESPValue, RESPValue)] = []
    for (key, id) in zip(options.keys, options.ids) {
      let stream = try StoredCollection.open(key, .stream, in: dataset)
      guard id != ">" else {
        throw CommandError(
          "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group>"
            + " <consumer> option.")
      }
      guard id != "$" else { continue }
      var seen = id == "+" ? .zero : try StreamID(parsing: id)
      guard let stream else { continue }
      // As in Valkey, `+` finds nothing if the entry with the highest ID was deleted.
      if id == "+" { seen = try StreamID(stored: stream.extra).previous ?? .zero }
      let tree = stream.tree
      let first = try rank(after: seen, in: stream.tree)
      let elements = try tree.elements((first..<tree.count).prefix(options.count))
      if !elements.isEmpty { results.append((.bulk(key), try entries(elements, dataset))) }
    }
    guard !results.isEmpty else { return .nullArray }
    return dataset.isRESP3 ? .map(results) : .array(results.map { .array([$0, $1]) })
  }

  /// Converts a bound of a range to an inclusive one.
  private static func bound(_ text: Bytes, isStart: Bool) throws(CommandError) -> StreamID {
    if text == "-" || text == "+" { return text == "-" ? .zero : .max }
    let isExclusive = text.hasPrefix("(")
    let id = try StreamID(
      parsing: text[(isExclusive ? 1 : 0)..<text.count], sequence: isStart ? 0 : .max)
    guard isExclusive else { return id }
    guard let inner = isStart ? id.next : id.previous else {
      throw CommandError("ERR invalid \(isStart ? "start" : "end") ID for the interval")
    }
    return inner
  }

  private static func rank(after id: StreamID, in tree: Tree) throws(CommandError) -> Int {
    let (rank, isFound) = try tree.rank(of: id.stored)
    return isFound ? rank + 1 : rank
  }

  private static func entries(_ elements: [Tree.Element], _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    var entries: [RESPValue] = []
    for element in elements { entries.append(try entry(element, dataset)) }
    return .array(entries)
  }

  private static func entry(_ element: Tree.Element, _ dataset: Dataset) throws(CommandError)
    -> RESPValue
  {
    var fields = [RESPValue]()
    var offset = 0
    while offset < element.value.count {
      fields.append(.bulk(try element.value.counted(at: &offset)))
    }
    try dataset.hold((fields.count + 8) * MemoryLayout<RESPValue>.stride)
    return .array([.bulk(try StreamID(stored: element.key).text), .array(fields)])
  }
}
