internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// The replicated state from which readers find a cut. See Sources/Storage/KVState/Cuts/README.md.
///
/// For each keyspace, the *mark* is the position of the last entry that wrote several keys or a
/// committed part. The *need* for another partition is its highest vote in those commits. The mark
/// is kept as the need for the group's own partition, and a restore moves the mark of `system`,
/// which counts for every keyspace.
///
/// Each need is a row of the keyspace `transactions`, so a finish rewrites only those that rise.
/// Its key is u8 3, u32 keyspace and u16 partition, and its version is the position.
struct CutTable: Sendable {
  private struct Entry: Sendable {
    let keyspace: KeyspaceID
    var mark = LogIndex.zero
    var needs: [PartitionMark] = []
    /// The log time of the mark's entry, or 0 if the mark was loaded. No apply rule may use it.
    var movedAtMilliseconds: UInt64 = 0
  }

  static var rowKind: UInt8 { 3 }

  /// In ascending order. A keyspace whose writes each involve one key has no entry.
  private var entries: [Entry] = []

  /// The replicated part of the table, for comparisons.
  var allNeeds: [KeyspaceID: [PartitionMark]] {
    Dictionary(uniqueKeysWithValues: entries.map { ($0.keyspace, $0.needs) })
  }

  private func place(of keyspace: KeyspaceID) -> (at: Int, exists: Bool) {
    let at = firstPosition(below: entries.count) { entries[$0].keyspace >= keyspace }
    return (at, at < entries.count && entries[at].keyspace == keyspace)
  }

  func mark(of keyspace: KeyspaceID) -> LogIndex {
    guard !entries.isEmpty else { return .zero }
    let restored = entries[0].keyspace == .system ? entries[0].mark : .zero
    let (at, exists) = place(of: keyspace)
    return exists ? max(restored, entries[at].mark) : restored
  }

  func needs(of keyspace: KeyspaceID) -> [PartitionMark] {
    let (at, exists) = place(of: keyspace)
    return exists ? entries[at].needs : []
  }

  /// Whether the mark has moved so recently that it is likely to move again.
  func isMoving(_ keyspace: KeyspaceID, atMilliseconds wall: UInt64) -> Bool {
    guard case (let at, true) = place(of: keyspace) else { return false }
    return wall - min(wall, entries[at].movedAtMilliseconds) < StateLimits.contentionMilliseconds
  }

  private mutating func raise(
    _ need: PartitionMark, of keyspace: KeyspaceID, in group: GroupID, atMilliseconds time: UInt64
  ) -> Bool {
    let (at, exists) = place(of: keyspace)
    if !exists { entries.insert(Entry(keyspace: keyspace), at: at) }
    guard entries[at].needs.raise(to: need) else { return false }
    guard need.partition == group.partition else { return true }
    entries[at].mark = need.position
    entries[at].movedAtMilliseconds = time
    return true
  }

  private static func row(_ keyspace: KeyspaceID, _ partition: PartitionID) -> Bytes {
    var writer = ByteWriter(capacity: 7)
    writer.append(rowKind)
    writer.append(keyspace.rawValue)
    writer.append(partition.rawValue)
    return writer.take()
  }

  // MARK: Apply rules

  /// Moves the mark if the current entry writes several keys. Expiries do not count. One key
  /// suffices in a step of a large write, because other steps have further ones.
  static func noteWrites(
    _ slots: [OverlaySlot], isStep: Bool, in state: inout GroupState, _ records: inout BatchRecords
  ) {
    var missing = isStep ? 1 : 2
    guard slots.count >= missing, !CutFault.localWriteKeepsMark.isPlanted else { return }
    for slot in slots where !slot.name.keyspace.isInternal {
      if slot.record != nil || slot.isStored && !slot.hasExpired { missing -= 1 }
      if missing == 0 { return moveMark(of: slot.name.keyspace, in: &state, &records) }
    }
  }

  /// Records that the current entry has written a part of `commit`.
  static func noteFinish(
    under commit: RunCommit, of keyspace: KeyspaceID, in state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    for vote in commit.writers where vote.partition != state.group.partition {
      store(vote, of: keyspace, in: &state, &records)
    }
    if !CutFault.finishKeepsMark.isPlanted { moveMark(of: keyspace, in: &state, &records) }
  }

  static func moveMark(
    of keyspace: KeyspaceID, in state: inout GroupState, _ records: inout BatchRecords
  ) {
    guard let own = state.group.partition else { return }
    store(PartitionMark(own, at: state.progress.recordVersion), of: keyspace, in: &state, &records)
  }

  private static func store(
    _ need: PartitionMark, of keyspace: KeyspaceID, in state: inout GroupState,
    _ records: inout BatchRecords
  ) {
    let key = state.key
    let time = state.progress.logTimeMilliseconds
    guard state.progress.version >= .sixth, !state.isDropped(keyspace),
      state.transactions.cuts.raise(need, of: keyspace, in: key.group, atMilliseconds: time)
    else { return }
    let isMark = need.partition == key.group.partition
    if isMark ? CutFault.markNotStored.isPlanted : CutFault.needsNotStored.isPlanted { return }
    let record = Record(version: need.position, value: Bytes())
    records.store(record, .transactions, row(keyspace, need.partition), of: key)
  }

  mutating func drop(_ keyspace: KeyspaceID, in records: inout BatchRecords, of key: StateKey) {
    guard case (let at, true) = place(of: keyspace) else { return }
    for need in entries.remove(at: at).needs {
      records.store(nil, .transactions, Self.row(keyspace, need.partition), of: key)
    }
  }

  mutating func load(_ rows: [BackupPage.Row], of group: GroupID) throws(StorageError) {
    for row in rows {
      let position = try RecordFormat.record(row.value, of: group, row.key).version
      do throws(WireError) {
        var reader = ByteReader(row.key[1..<row.key.count])
        let keyspace = KeyspaceID(try reader.read(UInt32.self))
        let partition = PartitionID(try reader.read(UInt16.self))
        try reader.finish()
        _ = raise(
          PartitionMark(partition, at: position), of: keyspace, in: group, atMilliseconds: 0)
      } catch {
        throw .damaged("invalid row \(row.key) of a transaction in \(group): \(error)")
      }
    }
  }
}
