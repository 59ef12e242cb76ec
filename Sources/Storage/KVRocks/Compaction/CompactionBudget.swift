internal import KVBase

/// Keeps the cost of reclaiming space in proportion to its gain. RocksDB rewrites whole files, so
/// a little garbage in each replica could otherwise cause a rewrite of the whole store.
///
/// Costs and gains are in bytes of compaction input. Each span must justify its own files below
/// level 0. One compaction of level 0 serves all spans, so they justify it together.
struct CompactionBudget: Sendable {
  /// The cost of skipping one deleted row in a scan or a sample.
  static let bytesPerSkippedRow: Int = 128
  /// The input that one byte of garbage justifies.
  private static let inputPerFreedByte: Int = 8
  /// The input that any span justifies.
  private static let allowanceBytes: Int = 1 << 20

  /// The gains of the spans that wait for a compaction of level 0, by area.
  private var waiting: [Bytes: Int] = [:]
  /// The deletions up to this sequence number have already justified such a compaction.
  private var paidSequence: UInt64?

  /// Returns whether to compact `keys`, which contain `garbageBytes` of the span's deleted rows.
  mutating func admits(
    _ keys: Range<Bytes>, garbageBytes: Int, of span: DeletedSpan, _ files: LiveFiles,
    in database: Database
  ) -> Bool {
    let gain: Int = garbageBytes * Self.inputPerFreedByte + span.skipCost + Self.allowanceBytes
    guard files.inputBytes(of: keys.lowerBound...keys.upperBound) <= gain else { return false }
    if let paidSequence, span.lastSequence <= paidSequence { return true }
    waiting[DeletedSpans.area(of: span.from)] = gain
    guard waiting.values.reduce(0, +) >= files.levelZeroBytes + files.baseLevelBytes else {
      return false
    }
    let areas: [Bytes] = Array(waiting.keys)
    database.deleted.withLock { $0.resumeDeferred(in: areas) }
    waiting = [:]
    paidSequence = database.sequence
    return true
  }
}
