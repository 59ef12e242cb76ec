/// Predicts whether a memory-only read of RocksDB will find that it needs a file.
///
/// Such a read searches all memtables, filters and indexes before it fails, and the read from the
/// file repeats that search. It is therefore skipped while over two thirds of these reads fail.
struct MissPredictor: Sendable {
  /// The score from which reads are skipped. The score is at most twice as high.
  static let threshold = 32
  /// One in this many reads is attempted anyway, to notice a change of the load.
  static let samplingInterval = 16

  private var score = 0
  private var skipped = 0

  mutating func skipsRead() -> Bool {
    guard score >= Self.threshold else { return false }
    skipped = (skipped + 1) % Self.samplingInterval
    return skipped != 0
  }

  mutating func record(isMiss: Bool) {
    score = isMiss ? min(score + 1, 2 * Self.threshold) : max(score - 2, 0)
  }
}
