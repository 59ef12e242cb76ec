internal import KVBase
internal import KVState

/// The latest puts and deletes, which RocksDB has not received yet. It keeps only the last change
/// of each key, so a row that every batch rewrites costs one memtable insert for many batches.
struct WriteBuffer: Sendable {
  /// Bounds the time for which passing the rows to RocksDB occupies the event loop.
  static let rowLimit = 512

  private struct Row {
    var hash: UInt64
    /// The offset in `arena` of the key, which the value follows.
    var start: Int
    var keyCount: Int
    /// `nil` for a delete.
    var valueCount: Int?
    /// The size of the largest value that fits in place.
    var room: Int
  }

  private let byteLimit: Int
  private var arena = ByteWriter()
  private var rows: [Row] = []
  /// A hash table with linear probing that is at most half full. An element is a position in
  /// `rows`, or -1.
  private var index = [Int16](repeating: -1, count: 2 * rowLimit)

  init(byteLimit: Int) { self.byteLimit = byteLimit }

  var isEmpty: Bool { rows.isEmpty }

  func hasRoom(for batch: borrowing MemoryBatch) -> Bool {
    rows.count + batch.count <= Self.rowLimit && arena.count + batch.byteCount <= byteLimit
  }

  /// Returns a copy of the key's buffered state, or `nil` if the key has no buffered change.
  func get(_ key: Bytes, hash: UInt64) -> StateLookup? {
    let position = Int(index[slot(of: key, hash)])
    guard position >= 0 else { return nil }
    return value(of: rows[position]).map { .value($0.detached()) } ?? .absent
  }

  /// A `nil` value deletes the key. The caller must have checked `hasRoom`.
  mutating func set(_ key: Bytes, hash: UInt64, to value: Bytes?) {
    let slot = slot(of: key, hash)
    let count = value?.count ?? 0
    let position = Int(index[slot])
    if position >= 0, count <= rows[position].room {
      rows[position].valueCount = value?.count
      let offset = rows[position].start + key.count
      unsafe arena.bytes.withUnsafeMutableBytes { unsafe value?.copy(to: $0, at: offset) }
      return
    }
    // A value that has grown is likely to grow again, as a progress row does.
    let room = position >= 0 ? 2 * count : count
    let row = Row(
      hash: hash, start: arena.count, keyCount: key.count, valueCount: value?.count, room: room)
    unsafe arena.append(fixed: key.count + room) { target in
      unsafe key.copy(to: target, at: 0)
      unsafe value?.copy(to: target, at: key.count)
    }
    if position >= 0 {
      rows[position] = row
    } else {
      index[slot] = Int16(rows.count)
      rows.append(row)
    }
  }

  /// Visits one operation for each key. The operations share the buffer's memory.
  func forEach(_ visit: (MemoryBatch.Operation) -> Void) {
    for row in rows {
      let key = key(of: row)
      visit(value(of: row).map { .put(key: key, value: $0) } ?? .delete(key: key))
    }
  }

  mutating func removeAll() {
    arena.removeAll()
    rows.empty()
    unsafe index.withUnsafeMutableBufferPointer { unsafe $0.update(repeating: -1) }
  }

  /// Returns the element of `index` that has the key, or the free one that would have it.
  private func slot(of key: Bytes, _ hash: UInt64) -> Int {
    var slot = Int(hash % UInt64(2 * Self.rowLimit))
    while index[slot] >= 0 {
      let row = rows[Int(index[slot])]
      if row.hash == hash, self.key(of: row) == key { break }
      slot = (slot + 1) % (2 * Self.rowLimit)
    }
    return slot
  }

  private func key(of row: Row) -> Bytes {
    Bytes(arena.bytes)[row.start..<row.start + row.keyCount]
  }

  private func value(of row: Row) -> Bytes? {
    let start = row.start + row.keyCount
    return row.valueCount.map { Bytes(arena.bytes)[start..<start + $0] }
  }
}
