internal import KVBase

/// A number of keys, and the bytes of those keys and their values.
package struct DataSize: Hashable, Sendable {
  package var keys: UInt64 = 0
  package var bytes: UInt64 = 0

  static func += (sum: inout DataSize, other: DataSize) {
    sum.keys += other.keys
    sum.bytes += other.bytes
  }

  fileprivate func scaled(by factor: Double) -> DataSize {
    DataSize(keys: UInt64(Double(keys) * factor), bytes: UInt64(Double(bytes) * factor))
  }
}

/// Estimates the live data in a key range, with work that does not grow with the range's size.
///
/// The store knows only the size of a range's files. That size omits the memtables, includes
/// overwritten and deleted rows, and depends on compression. The estimator therefore splits the
/// range into parts, reads the start of each part, and scales the live data that it finds by the
/// part's size in the files. Rows that are only in memtables are counted one by one if the scans
/// reach them, so a small range is counted exactly. The store's scans cannot stop among deleted
/// rows, so those add work until their compaction.
struct RangeEstimator<Store: StateStore> {
  typealias Measure = (_ key: Bytes, _ value: Bytes) -> DataSize

  /// The rows that one scan has read.
  private struct Piece {
    var size = DataSize()
    var storedBytes = 0
    var first = Bytes()
    /// The key of the next row, or `nil` at the end of the range.
    var next: Bytes?
  }

  /// The size of a piece, and the file size that a sample should span. File sizes are accurate only
  /// to a block, so this is several blocks.
  private static var pieceBytes: Int { 32 << 10 }
  /// A sample of well-compressed rows ends after this many stored bytes.
  private static var sampleBytes: Int { 128 << 10 }

  let store: Store
  let view: Store.View
  /// The stored bytes that have been read.
  private(set) var readBytes = 0

  init(_ store: Store) throws(StorageError) {
    self.store = store
    view = try store.makeView()
  }

  /// Takes up to `samples` samples. Each split separates the first key prefixes that differ,
  /// because rows with different prefixes often differ in size.
  mutating func size(from: Bytes, to: Bytes, samples: Int, _ measure: Measure)
    throws(StorageError) -> DataSize
  {
    guard samples > 1, store.approximateBytes(from: from, to: to) > Self.pieceBytes
    else { return try sample(from: from, to: to, measure) }
    guard let first = try view.firstRow(from: from, to: to) else { return DataSize() }
    guard let last = try view.firstRow(from: first, to: to, descending: true), first < last
    else { return try sample(from: first, to: Self.successor(first), measure) }
    let middle = Self.key(after: first, upTo: last)
    let end = Self.successor(last)
    let lower = store.approximateBytes(from: first, to: middle)
    let share = samples * lower / max(1, lower + store.approximateBytes(from: middle, to: end))
    let lowerSamples = min(max(share, 1), samples - 1)
    var total = try size(from: first, to: middle, samples: lowerSamples, measure)
    total += try size(from: middle, to: end, samples: samples - lowerSamples, measure)
    return total
  }

  private mutating func sample(from: Bytes, to: Bytes, _ measure: Measure) throws(StorageError)
    -> DataSize
  {
    var from = from
    var to = to
    var total = DataSize()
    var sampled = DataSize()
    var storedBytes = 0
    var fileBytes = 0
    while fileBytes < Self.pieceBytes, storedBytes < Self.sampleBytes {
      let piece = try read(from: from, to: to, descending: false, measure)
      total += piece.size
      guard let next = piece.next else { return total }
      from = next
      let spanned = store.approximateBytes(from: piece.first, to: next)
      guard spanned > 0 else { continue }
      sampled += piece.size
      storedBytes += piece.storedBytes
      fileBytes += spanned
    }
    // If keys are written in order, the end of the range is only in the memtables.
    while true {
      let piece = try read(from: from, to: to, descending: true, measure)
      total += piece.size
      guard let next = piece.next else { return total }
      to = Self.successor(next)
      if store.approximateBytes(from: to, to: Self.successor(piece.first)) > 0 { break }
    }
    let unread = store.approximateBytes(from: from, to: to)
    total += sampled.scaled(by: Double(unread) / Double(fileBytes))
    return total
  }

  private mutating func read(from: Bytes, to: Bytes, descending: Bool, _ measure: Measure)
    throws(StorageError) -> Piece
  {
    var piece = Piece()
    try view.scan(from: from, to: to, descending: descending) { key, value in
      guard piece.storedBytes < Self.pieceBytes else {
        piece.next = key
        return false
      }
      if piece.storedBytes == 0 { piece.first = key }
      piece.storedBytes += key.count + value.count
      piece.size += measure(key, value)
      return true
    }
    readBytes += piece.storedBytes
    return piece
  }

  private static func successor(_ key: Bytes) -> Bytes { Bytes(key.array + [0]) }

  /// Returns a key halfway between two different keys, in the first byte in which they differ.
  private static func key(after first: Bytes, upTo last: Bytes) -> Bytes {
    let common = (0..<first.count).first { first[$0] != last[$0] } ?? first.count
    let low = common < first.count ? Int(first[common]) : 0
    return Bytes(last[0..<common].array + [UInt8((low + Int(last[common]) + 1) / 2)])
  }
}
