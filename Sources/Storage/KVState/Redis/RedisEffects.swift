internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The part of an `EntryEvaluation` that concerns Redis databases.
struct RedisEffects: Sendable {
  struct Collection: Hashable {
    let keyspace: KeyspaceID
    let id: UInt64
  }

  /// An `expireDue` entry counts about this many keys, and starts to reclaim no further collection
  /// after this many pages or bytes. All replicas must agree.
  private static var stepRows: Int { 16_384 }
  private static var stepBytes: Int { 8 << 20 }

  /// The collections that the entry leaves without a head.
  private(set) var orphans: [Collection] = []
  /// The pages of earlier orphans. Range tombstones slow reads down, so only a collection of more
  /// than about 1 MiB gets one.
  private(set) var deletedRows: [Bytes] = []
  private(set) var deletedRanges: [(from: Bytes, to: Bytes)] = []
  private var reclaimedBytes = 0
  /// A summary that covers more keys than before. It precedes the entry's writes.
  private(set) var counted: (keyspace: KeyspaceID, summary: DatabaseSummary)?

  var isExhausted: Bool { deletedRows.count >= Self.stepRows || reclaimedBytes >= Self.stepBytes }

  /// Puts the entry's keys into the overlay, which reads those without a known prior state.
  ///
  /// A staged part expires nothing, because the end of a lease could delete keys of other parts.
  static func write<Store>(
    _ entry: RedisEntry, isPart: Bool = false, to overlay: inout RecordOverlay<Store>
  ) throws(Interruption) {
    for write in entry.writes.all where !write.isRow {
      let name = KeyName(entry.keyspace, write.name)
      let kind: OverlaySlot.Write = write.isAddition ? .addition : .replacement
      var record = write.record
      record?.version = overlay.context.version
      if isPart, write.prior == .unknown {
        try overlay.overwrite(name, with: record, kind)
        continue
      }
      let at =
        write.prior == .unknown
        ? try overlay.load(name) : overlay.addUnread(name, isStored: write.prior == .plain)
      // The key's lease has ended since the command ran.
      if let lease = record?.lease, lease != 0, overlay.slots[at].hasExpired { record = nil }
      overlay.set(at, to: record, kind)
    }
  }

  /// Only a `RedisEntry` can move a head to another key, or write pages.
  mutating func findOrphans(after slots: [OverlaySlot], _ entry: RedisEntry?) {
    for slot in slots where slot.storedCollection != 0 {
      guard slot.record?.head?.id != slot.storedCollection else { continue }
      orphans.append(Collection(keyspace: slot.name.keyspace, id: slot.storedCollection))
    }
    guard let entry else { return }
    for write in entry.writes.all where write.isRow && write.record != nil {
      guard RedisRow.kind(of: write.name) == .page else { continue }
      let id = RedisRow.collection(in: write.name)
      guard id >= RedisRow.firstCollection, orphans.last?.id != id else { continue }
      orphans.append(Collection(keyspace: entry.keyspace, id: id))
    }
    guard !orphans.isEmpty else { return }
    var kept = Set(entry.emptied)
    for slot in slots { if let id = slot.record?.head?.id { kept.insert(id) } }
    orphans.removeAll { !kept.insert($0.id).inserted }
  }

  /// Deletes the collection's pages if the expired row is an orphan's.
  mutating func reclaim<Store>(_ row: KeyName, from source: RecordSource<Store>)
    throws(Interruption)
  {
    guard row.keyspace == .redis, case let name = row.key[4..<row.key.count],
      RedisRow.kind(of: name) == .orphan
    else { return }
    let id = RedisRow.collection(in: name)
    let from = row.owner.redisRow(RedisRow.page(0, of: id))
    let to = row.owner.redisRow(RedisRow.page(.max, of: id))
    let (pages, isComplete) = try source.records(
      .redis, in: KeyRange(from: from, to: to), descending: false, limit: Self.stepRows)
    for page in pages { reclaimedBytes += page.record.value.count }
    if isComplete { deletedRows += pages.map { $0.key.detached() } }
    if !isComplete { deletedRanges.append((from, to)) }
  }

  /// Counts the next keys that a database had before its first entry.
  mutating func count<Store>(in databases: DatabaseTable, from source: RecordSource<Store>)
    throws(Interruption)
  {
    guard case (let keyspace, var summary)? = databases.nextToCount else { return }
    let range = KeyRange(from: summary.uncounted.take() ?? Bytes(), to: nil)
    var keys = 0
    var bytes = 0
    _ = try source.scan(keyspace, in: range, descending: false) { key, record in
      if keys >= Self.stepRows || bytes >= Self.stepBytes { summary.uncounted = key.detached() }
      summary.replace(key, deadline: nil, by: record.deadline)
      keys += 1
      bytes += record.value.count
      return summary.uncounted == nil
    }
    counted = (keyspace, summary)
  }
}
