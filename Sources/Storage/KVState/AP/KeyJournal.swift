internal import KVBase
internal import KVLeaderless

/// Writes and trims a replica's *key journal*: the names of its recently written keys, ordered by
/// time. `JournalLoad` refills `RecentKeys` from it.
///
/// **Invariant.** If a stored record's latest timestamp is above `APProgress.journalFloor`, a row
/// for that second names the key. The name is written in the same batch as the record.
///
/// Successive batches rewrite one growing row. The store's write buffer absorbs most of these
/// versions, so a name costs a fraction of a memtable insert.
struct KeyJournal {
  private struct OpenRow {
    var second: HybridTime?
    var key: Bytes = Bytes()
    var value: ByteWriter = ByteWriter()
    var isChanged: Bool = false

    mutating func write(into batch: inout some StateBatch) {
      guard isChanged else { return }
      isChanged = false
      batch.put(key: key, header: Bytes(), value: Bytes(value.bytes))
    }
  }

  /// The size at which a row takes no more names.
  private static let rowBytes: Int = 512

  private let key: StateKey
  /// One for each section.
  private var open: [OpenRow] = [OpenRow(), OpenRow()]
  /// No stored row has an earlier second.
  private var firstSecond: HybridTime = .zero
  /// `APProgress.journalBytes` at the last trim.
  private var trimmedAtBytes: UInt64 = 0

  init(_ key: StateKey) { self.key = key }

  /// Adds the name of a record that `batch` writes. `replaced` is the timestamp of the key's
  /// previous version, or zero if it is unknown.
  mutating func add(
    _ name: KeyName, _ record: APRecord, replacing replaced: HybridTime,
    _ progress: inout APProgress, into batch: inout some StateBatch
  ) {
    let floor: HybridTime = progress.journalFloor
    let latest: HybridTime = record.latest
    guard latest > floor else { return }
    let second: HybridTime = latest.wholeSecond
    let section: JournalRow.Section = record.policy == .lastWriteWins ? .lastWriteWins : .siblings
    // Only for these policies is `replaced` the latest timestamp of the previous record.
    let isNamed: Bool = record.policy == .lastWriteWins || record.policy == .counter
    if isNamed, replaced > floor, replaced.wholeSecond == second { return }
    let at = Int(section.rawValue) - 1
    if open[at].second != second || open[at].value.count >= Self.rowBytes {
      open[at].write(into: &batch)
      let row = JournalRow(section, second: second, offset: progress.journalBytes)
      open[at].second = second
      open[at].key = row.storeKey(in: key)
      open[at].value.removeAll()
      open[at].value.append(APRowFormat.formatVersion)
      progress.journalBytes += UInt64(open[at].key.count)
    }
    let before: Int = open[at].value.count
    name.encode(into: &open[at].value)
    open[at].isChanged = true
    progress.journalBytes += UInt64(open[at].value.count - before)
  }

  /// Must be called at the end of each batch.
  mutating func write(into batch: inout some StateBatch) {
    for at in open.indices { open[at].write(into: &batch) }
  }

  // MARK: Trimming

  /// A step that finds the rows that are no longer needed, or that exceed the journal's limit.
  struct Trim: Sendable {
    fileprivate let from: HybridTime
    fileprivate let floor: HybridTime
    fileprivate let bytes: UInt64
    fileprivate let byteLimit: UInt64
    fileprivate var rows: [JournalRow] = []
    /// The second of the earliest row that remains.
    fileprivate var kept: HybridTime = HybridTime(.max)

    mutating func find(
      upTo limit: Int, in key: StateKey, _ view: some StateView
    ) throws(StorageError) {
      let firstOffset: UInt64 = bytes - min(bytes, byteLimit)
      for section in JournalRow.Section.allCases {
        let end = JournalRow(section, second: HybridTime(.max))
        let next: JournalRow? = try JournalRow(section, second: from).scan(to: end, in: key, view) {
          (row, _) throws(WireError) in
          guard rows.count < limit, row.second < floor || row.offset < firstOffset else {
            return false
          }
          rows.append(row)
          return true
        }
        if let next { kept = min(kept, next.second) }
      }
    }
  }

  /// Returns the next step if one is due. `capacity` is the limit of the replica's `RecentKeys`.
  func nextTrim(_ progress: borrowing APProgress, capacity: Int) -> Trim? {
    let bytes: UInt64 = progress.journalBytes
    guard bytes > 0, firstSecond <= progress.latest else { return nil }
    let floor: HybridTime = progress.journalFloor.wholeSecond
    let limit = UInt64(capacity * StateLimits.journalBytesPerRecentKey)
    guard firstSecond < floor || bytes - trimmedAtBytes > limit / 16 else { return nil }
    return Trim(from: firstSecond, floor: floor, bytes: bytes, byteLimit: limit)
  }

  /// Deletes the rows that `trim` has found. Returns whether there were any.
  mutating func apply(
    _ trim: Trim, _ progress: inout APProgress, into batch: inout some StateBatch
  ) -> Bool {
    for row in trim.rows {
      batch.delete(key: row.storeKey(in: key))
      progress.skipJournal(through: row.second.adding(milliseconds: 1000))
    }
    firstSecond = min(trim.floor, trim.kept)
    trimmedAtBytes = trim.bytes
    return !trim.rows.isEmpty
  }
}
