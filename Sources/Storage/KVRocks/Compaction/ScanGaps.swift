internal import KVBase

/// Reports the long runs of deleted rows that a scan crosses, so that they are compacted.
struct ScanGaps: ~Copyable {
  /// A row under a range tombstone also takes a point read, which counts as this many skips.
  private static let skipsPerRead: Int = 8

  private let database: Database
  /// Each of the scan's iterators skips every point tombstone.
  private let iterators: Int
  private var tombstones = TombstoneCounter()
  private var previous: Bytes
  private var skippedRows = 0

  init(_ database: Database, _ range: Range<Bytes>, descending: Bool, iterators: Int) {
    self.database = database
    self.iterators = iterators
    previous = descending ? range.upperBound : range.lowerBound
  }

  /// Counts a row that a range tombstone covers.
  mutating func skippedRow() { skippedRows += 1 }

  mutating func reached(_ key: Bytes) {
    let rows: Int = skippedRows + tombstones.take() / iterators
    if rows >= GarbageSample.rowLimit {
      let cost: Int = (rows + skippedRows * Self.skipsPerRead) * CompactionBudget.bytesPerSkippedRow
      let from = min(previous, key)
      let to = max(previous, key)
      let sequence = database.sequence
      database.deleted.withLock {
        $0.note(.rows, from: from, to: to, sequence: sequence, skipCost: cost)
      }
    }
    previous = key
    skippedRows = 0
  }
}
