package import KVBase
package import KVCommand
internal import KVLeaderless

/// The summaries of a group's Redis databases. A keyspace has one from its first `RedisEntry` on.
/// Every write in it then needs the old record, to count keys and to find lost collections.
struct DatabaseTable {
  private struct Entry {
    let keyspace: KeyspaceID
    var summary: DatabaseSummary
    /// Whether the summary differs from its row.
    var isChanged = false
  }

  /// In the order of the keyspaces, so that all replicas count the same database next.
  private var entries: [Entry] = []

  var isEmpty: Bool { entries.isEmpty }

  private func position(of keyspace: KeyspaceID) -> Int? {
    entries.firstIndex { $0.keyspace == keyspace }
  }

  func contains(_ keyspace: KeyspaceID) -> Bool { position(of: keyspace) != nil }

  subscript(keyspace: KeyspaceID) -> DatabaseSummary? {
    get { position(of: keyspace).map { entries[$0].summary } }
    set {
      guard newValue != self[keyspace] else { return }
      entries.removeAll { $0.keyspace == keyspace }
      guard let newValue else { return }
      entries.insert(
        Entry(keyspace: keyspace, summary: newValue, isChanged: true),
        at: entries.count { $0.keyspace < keyspace })
    }
  }

  /// A database with keys from before its first entry that are not counted yet.
  var nextToCount: (keyspace: KeyspaceID, summary: DatabaseSummary)? {
    entries.first { $0.summary.uncounted != nil }.map { ($0.keyspace, $0.summary) }
  }

  /// See `DatabaseSummary.replace`.
  mutating func replace(_ name: KeyName, deadline old: ExpiryDeadline?, by new: ExpiryDeadline?) {
    guard old != new, let at = position(of: name.keyspace) else { return }
    entries[at].summary.replace(name.key, deadline: old, by: new)
    entries[at].isChanged = true
  }

  /// Adds the changed summaries to the batch.
  mutating func write(to records: inout BatchRecords, of key: StateKey) {
    for at in entries.indices where entries[at].isChanged {
      let record = Record(version: .zero, value: entries[at].summary.encoded)
      let row = entries[at].keyspace.redisRow(RedisRow.summary)
      records.store(record, .redis, row, of: key, isBlind: true)
      entries[at].isChanged = false
    }
  }

  /// Adopts a checked row of a snapshot or a backup, if it is a summary.
  mutating func load(_ row: BackupPage.Row, _ record: Record) {
    guard row.isSummary else { return }
    self[row.owner] = try? GroupState.decode(record.value, DatabaseSummary.init(from:))
  }
}

extension DatabaseTable {
  /// Reads the summaries of a group, with one seek for each.
  init(_ key: StateKey, in view: some StateView) throws(StorageError) {
    var range = key.records(of: .redis)
    while let found = try view.firstRow(from: range.from, to: range.to) {
      let row = BackupPage.Row(
        keyspace: .redis, key: StateKey.userKey(in: found), value: try view.get(found) ?? Bytes())
      do throws(WireError) {
        load(row, try row.checkedRecord())
      } catch {
        throw .damaged("cannot decode a Redis database of \(key.group): \(error)")
      }
      range.from = key.record(.redis, KeyspaceID(row.owner.rawValue + 1).rowPrefix)
    }
  }

  /// The number of keys that a database has after `writes`, or `nil` if they are not all counted.
  static func keyCount(
    of keyspace: KeyspaceID, with writes: [PendingRecord], _ key: StateKey, in view: some StateView
  ) throws(StorageError) -> UInt64? {
    let name: Bytes = keyspace.redisRow(RedisRow.summary)
    guard let stored: Bytes = try view.get(key.record(.redis, name)),
      let summary = BackupPage.Row(keyspace: .redis, key: name, value: stored).summary,
      summary.uncounted == nil
    else { return nil }
    var count: UInt64 = summary.keys
    for write in writes {
      if write.record != nil { count &+= 1 }
      if try view.get(key.record(keyspace, write.key)) != nil { count &-= 1 }
    }
    return count
  }
}

extension KeyspaceID {
  /// The key of this database's `RedisRow` in the keyspace `redis`.
  package func redisRow(_ name: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: 4 + name.count)
    writer.append(rawValue)
    writer.append(raw: name)
    return writer.take()
  }
}

extension BackupPage.Row {
  private static let redisDeadline = Bytes([DeadlineRow.Kind.redisRow.rawValue])

  /// Whether backups leave the row out. No session outlives a restore, so nothing would read a
  /// stored reply, and a restored database counts its strings again. Release 0.3.0 can thus read
  /// the backup of a database that has only ever had strings.
  package var isOmittedFromBackups: Bool {
    // No transaction is between its decision and its end in a cut, so its rows have no effect.
    if keyspace == .transactions { return true }
    if keyspace == .staging { return !LargeWriteFault.partsBackedUp.isPlanted }
    // The first byte of a deadline's key is its kind, which spares decoding the other ones.
    guard keyspace == .redis || key.hasPrefix(Self.redisDeadline) else { return false }
    let target = deadlineRow?.target ?? KeyName(keyspace, key)
    guard target.keyspace == .redis, target.key.count > 4 else { return false }
    if RedisRow.kind(of: target.key[4..<target.key.count]) == .reply { return true }
    return summary?.hasOnlyStrings == true
  }

  /// If this row is a summary, one that makes its database count the keys again. Otherwise itself.
  package var withoutCounts: Self {
    guard let summary else { return self }
    return Self(uncounted: owner, nextCollection: summary.nextCollection)
  }

  /// The summary of a database that must count its keys.
  package init(uncounted keyspace: KeyspaceID, nextCollection: UInt64) {
    var summary = DatabaseSummary()
    summary.nextCollection = nextCollection
    self.init(
      .redis, keyspace.redisRow(RedisRow.summary), Record(version: .zero, value: summary.encoded))
  }

  package var summary: DatabaseSummary? {
    guard isSummary, let record = try? checkedRecord() else { return nil }
    return try? GroupState.decode(record.value, DatabaseSummary.init(from:))
  }

  fileprivate var isSummary: Bool { keyspace == .redis && key == owner.redisRow(RedisRow.summary) }

  /// Throws if the apply rules could not process this row of the keyspace `redis`.
  func checkRedisRow(_ record: Record) throws(WireError) {
    guard key.count > 4, !owner.isInternal, let kind = RedisRow.kind(of: key[4..<key.count]),
      record.lease == 0, kind == .reply || (record.deadline != 0) == (kind == .orphan)
    else { throw .invalid("row of a Redis database") }
    if kind == .summary { _ = try GroupState.decode(record.value, DatabaseSummary.init(from:)) }
  }
}
