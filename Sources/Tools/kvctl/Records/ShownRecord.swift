internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVLeaderless
internal import KVLoop
internal import KVWire

/// A key and one of its values, prepared for printing. Each sibling is a separate `ShownRecord`.
struct ShownRecord: Sendable {
  var key: Bytes
  var value: Bytes
  /// The version: a JSON number in a cp keyspace and a JSON string in an ap keyspace.
  var version: JSON
  /// The expiry time, or `nil` if the value has no time to live.
  var expiry: Expiry?
  var isLeased = false
  /// Only a snapshot or a read with `includesLifetimes` has this flag.
  var isCollection: Bool = false
  /// Whether the value is a member of the set with this key.
  private(set) var isMember: Bool = false
  /// For a record that was read at a revision, these fields replace the version.
  private var revisionMembers: [JSON.Member]?

  init(_ record: HistoryRecord) {
    key = Bytes(record.key)
    value = Bytes(record.value)
    version = .integer(record.revision)
    revisionMembers = record.revisionMembers
  }

  /// For a record that a transaction has read. Its deadline is converted with this machine's clock.
  init(_ key: Bytes, _ record: KVCommand.Record, elapsedMilliseconds: UInt64) {
    let now: UInt64 = SystemClock.wallMilliseconds()
    self.init(key, record, expiry: record.wallExpiry(elapsed: elapsedMilliseconds, wall: now))
  }

  /// For a record of a plain read, which has a lifetime only with `includesLifetimes`.
  init(_ key: Bytes, _ record: KVCommand.Record) {
    guard record.canExpire else {
      self.init(key, record, expiry: nil)
      return
    }
    self.init(key, record, elapsedMilliseconds: (SystemClock.instant() - .zero).milliseconds)
  }

  /// `expiry` is in milliseconds since 1970.
  init(_ key: Bytes, _ record: KVCommand.Record, expiry: UInt64?) {
    self.key = key
    value = record.value
    version = .unsigned(record.version.rawValue)
    isLeased = record.anyLease != 0
    isCollection = record.isCollection
    self.expiry = expiry.map { Expiry(milliseconds: $0) }
  }

  init(_ key: Bytes, _ value: VersionedValue) {
    self.key = key
    self.value = value.value ?? Bytes()
    version = .text("\(value.version)")
    expiry = Expiry(value)
  }

  static func all(_ key: Bytes, _ found: FoundValues) -> [ShownRecord] {
    found.values.map { ShownRecord(key, $0) }
  }

  /// Returns the records of a stored key, which may be the row of a set.
  static func all(_ stored: FoundKey, isSetRow: Bool) -> [ShownRecord] {
    let shown: FoundKey = isSetRow ? stored.asMember : stored
    var records: [ShownRecord] = all(shown.key, shown.found)
    for at in records.indices { records[at].isMember = isSetRow }
    return records
  }

  /// Keeps only the first member of each set. `last` is the latest key of the earlier pages.
  static func onePerSet(_ records: [ShownRecord], after last: inout Bytes?) -> [ShownRecord] {
    records.filter { !$0.isMember || exchange(&last, with: $0.key) != $0.key }
  }

  /// Returns the records of a scan's page.
  static func all(in page: Outcome) -> [ShownRecord] {
    switch page {
    case .page(let page): page.records.map { ShownRecord($0.key, $0.record) }
    case .keyPage(let page): page.records.flatMap { all($0, isSetRow: page.hasSetRows) }
    default: []
    }
  }

  /// Returns the records of each key of a multi-get.
  static func all(of keys: [Bytes], in outcome: Outcome) -> [[ShownRecord]] {
    switch outcome {
    case .records(let records, _):
      zip(keys, records).map { key, record in record.map { [ShownRecord(key, $0)] } ?? [] }
    case .valuesOfKeys(let values, _): zip(keys, values).map { all($0, $1) }
    default: []
    }
  }

  /// Formats the record as a line in a list of siblings: the version, a tab and the value.
  func sibling(_ context: Context) -> [UInt8] {
    Array("\(versionText)\t".utf8) + context.shown(value) + [10]
  }

  /// The version of a record in a cp keyspace.
  var logVersion: LogIndex? {
    if case .unsigned(let index) = version { LogIndex(index) } else { nil }
  }

  /// The type of the Redis collection whose head the value seems to be.
  var collection: CollectionHead.Kind? { logVersion == nil ? nil : CollectionHead(value)?.kind }

  /// The value for the text formats.
  func describedValue(_ context: Context) -> Bytes {
    collection == nil ? value : context.described(value)
  }

  var versionText: String {
    if case .text(let text) = version { text } else { version.line }
  }

  /// The JSON fields for the version and, with `--meta`, for the expiry time or the lease.
  func versionMembers(_ context: Context) -> [JSON.Member] {
    (revisionMembers ?? [.init("version", version)])
      + context.jsonForm.lifetimeMembers(expiry: expiry?.milliseconds, isLeased: isLeased)
  }

  /// If `--meta` is set and the output is not JSON, prints the expiry time to standard error.
  func printExpiry(_ context: Context) {
    guard context.showsMeta, context.form != .json, expiry != nil || isLeased else { return }
    let time = expiry?.text(at: SystemClock.wallMilliseconds()) ?? "ends with its lease"
    Console.err("key '\(context.cell(key))', version \(versionText), \(time)")
  }

  func line(keysOnly: Bool = false, _ context: Context) -> [UInt8] {
    if context.form == .json {
      var members = context.members("key", key)
      if !keysOnly { members += context.members("value", value) }
      members += versionMembers(context)
      return Array((JSON.object(members).line + "\n").utf8)
    }
    if keysOnly { return context.shown(key) + [10] }
    return context.shown(key) + [9] + context.shown(describedValue(context)) + [10]
  }

  static func table(
    _ records: [ShownRecord], keysOnly: Bool = false, _ context: Context
  ) -> String {
    let version = records.first?.revisionMembers == nil ? "VERSION" : "REVISION"
    var table = Table(
      keysOnly
        ? [.elastic("KEY"), .right(version)]
        : [.elastic("KEY"), .right(version), .elastic("VALUE")])
    for record in records {
      let head = [context.cell(record.key), record.versionText]
      table.add(keysOnly ? head : head + [context.cell(record.describedValue(context))])
    }
    return table.text()
  }
}

extension Context {
  /// Replaces the head of a Redis collection with its type, unless the exact bytes were requested.
  func described(_ value: Bytes) -> Bytes {
    guard !isHexadecimal, !isRaw, let kind = CollectionHead(value)?.kind else { return value }
    return Bytes("(Redis " + (kind == .zset ? "sorted set" : kind.rawValue) + ")")
  }
}
