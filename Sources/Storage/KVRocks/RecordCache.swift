internal import KVBase
internal import KVState

/// The results of recent point reads, including the absence of a key. It is an eight-way
/// set-associative cache with CLOCK eviction. Reads add entries. Writes only update existing ones.
///
/// A thread reads RocksDB without holding the cache's lock, so its result may be outdated when it
/// arrives. The thread therefore takes a `ticket` before it reads, and `fill` ignores the result if
/// the key may have changed since then.
///
/// Finding the rows of a key range would take a pass over the whole cache. The cache instead keeps
/// the latest changed ranges, and a hit checks those that are newer than the row's last check.
struct RecordCache: Sendable {
  /// Maximum size of a cached key and value together. Larger rows bypass the cache.
  static let rowByteLimit = 4096
  /// Number of changed ranges that are kept. A row without a hit during all of them is dropped.
  static let rangeLimit: Int = 256
  private static let ways = 8
  /// The cache has one slot for this many bytes of its capacity.
  private static let bytesPerSlot = 256
  /// An array's header, and the allocator's header and rounding.
  private static let rowOverhead = 56
  private static let stripes = 1024

  private struct Slot {
    /// The key, followed by the value. A hit returns a slice of this array.
    var row: [UInt8] = []
    /// The value of `rangeCount` at which the row was last known to be current.
    var checkedRanges: UInt32 = 0
    var keyCount: UInt16 = 0
    var isAbsent = false
    var isReferenced = false

    var cost: Int { row.isEmpty ? 0 : row.count + rowOverhead }
  }

  /// Bits of each slot's hash, or 0 if the slot is invalid. An invalid slot may still own a row.
  private var tags: [UInt32]
  private var slots: [Slot]
  /// The capacity that the tables leave for rows.
  private var freeBytes: Int
  private let largestRow: Int
  private var hand = 0

  /// A logical clock that every change advances.
  private(set) var ticket: UInt64 = 0
  /// The time of the last change of any key, by stripe of hashes.
  private var changedAt = [UInt64](repeating: 0, count: stripes)
  private var suspensions = 0
  private var resumedAt: UInt64 = 0
  /// A ring buffer with the last of `rangeCount` changed ranges.
  private var ranges: [Range<Bytes>] = Array(repeating: Bytes()..<Bytes(), count: rangeLimit)
  private var rangeCount: UInt32 = 0

  init(capacityBytes: Int) {
    let count = max(1, capacityBytes / Self.bytesPerSlot / Self.ways) * Self.ways
    tags = Array(repeating: 0, count: count)
    slots = Array(repeating: Slot(), count: count)
    freeBytes = capacityBytes - count * (MemoryLayout<Slot>.stride + MemoryLayout<UInt32>.stride)
    largestRow = min(Self.rowByteLimit, freeBytes - Self.rowOverhead)
  }

  mutating func get(_ key: Bytes, hash: UInt64) -> StateLookup? {
    guard let at = find(key, hash) else { return nil }
    slots[at].isReferenced = true
    if slots[at].isAbsent { return .absent }
    let row = Bytes(slots[at].row)
    return .value(row[key.count..<row.count])
  }

  /// Like `get`, for a view that was created after `ticket` was taken.
  mutating func get(_ key: Bytes, hash: UInt64, unchangedSince ticket: UInt64) -> StateLookup? {
    guard isUnchanged(hash, since: ticket) else { return nil }
    return get(key, hash: hash)
  }

  /// Adds the result of a read that started after `ticket` was taken. `nil` is an absent key.
  mutating func fill(_ key: Bytes, hash: UInt64, with value: Bytes?, ticket: UInt64) {
    guard isUnchanged(hash, since: ticket),
      key.count + (value?.count ?? 0) <= largestRow, find(key, hash) == nil
    else { return }
    store(key, hash, value, at: victim(for: hash))
  }

  /// Returns the slot of the key's outdated row, if there is one.
  private mutating func noteChange(of key: Bytes, hash: UInt64) -> Int? {
    ticket += 1
    changedAt[stripe(hash)] = ticket
    return StateFault.recordCacheStale.isPlanted ? nil : find(key, hash)
  }

  /// Records a write. A `nil` value is a delete.
  mutating func update(_ key: Bytes, hash: UInt64, to value: Bytes?) {
    guard let at: Int = noteChange(of: key, hash: hash) else { return }
    guard let value, key.count + value.count <= largestRow else { return evict(at) }
    guard slots[at].row.count == key.count + value.count else {
      return store(key, hash, value, at: at)
    }
    // The array is copied first if a reader still has the old value.
    unsafe slots[at].row.withUnsafeMutableBytes { unsafe value.copy(to: $0, at: key.count) }
    slots[at].isAbsent = false
  }

  /// Call before a change that goes directly to RocksDB, and call `resume` after it. In between,
  /// the cache has none of the affected keys and accepts no results.
  ///
  /// Returns the positions of the last puts of the keys that it has evicted, for `refill`.
  @discardableResult
  mutating func suspend(for batch: MemoryBatch) -> [Int] {
    suspensions += 1
    var evicted: [Int] = []
    for position in (0..<batch.count).reversed() {
      switch batch[position] {
      case .put(let key, _):
        guard let at: Int = noteChange(of: key, hash: XXH3.hash(key)) else { continue }
        evict(at)
        evicted.append(position)
      case .delete(let key): update(key, hash: XXH3.hash(key), to: nil)
      case .deleteRange(let from, let to): invalidate(from: from, to: to)
      }
    }
    return batch.deletesRanges ? [] : evicted
  }

  /// Caches the new values of the evicted keys, which would otherwise be lost whenever the load
  /// makes batches large. It must directly follow `resume`, once RocksDB has the batch.
  mutating func refill(_ positions: [Int], of batch: MemoryBatch) {
    for position in positions {
      guard case .put(let key, let value) = batch[position] else { continue }
      fill(key, hash: XXH3.hash(key), with: value, ticket: ticket)
    }
  }

  /// Like `suspend(for:)`, for an ingestion of `keys`.
  mutating func suspend(ingesting keys: ClosedRange<Bytes>) {
    suspensions += 1
    invalidate(from: keys.lowerBound, to: Bytes(keys.upperBound.array + [0]))
  }

  private mutating func invalidate(from: Bytes, to: Bytes) {
    guard from < to else { return }
    if rangeCount == .max {
      tags = Array(repeating: 0, count: tags.count)
      rangeCount = 0
    }
    ranges[Int(rangeCount) % Self.rangeLimit] = from.detached()..<to.detached()
    rangeCount += 1
  }

  mutating func resume() {
    suspensions -= 1
    ticket += 1
    resumedAt = ticket
  }

  private func isUnchanged(_ hash: UInt64, since ticket: UInt64) -> Bool {
    suspensions == 0 && ticket >= resumedAt && ticket >= changedAt[stripe(hash)]
  }

  private func stripe(_ hash: UInt64) -> Int { Int(hash % UInt64(Self.stripes)) }
  private func tag(_ hash: UInt64) -> UInt32 { UInt32(truncatingIfNeeded: hash) | 1 }

  /// The high bits of the hash select the set.
  private func firstSlot(_ hash: UInt64) -> Int {
    Int(hash.multipliedFullWidth(by: UInt64(tags.count / Self.ways)).high) * Self.ways
  }

  private mutating func find(_ key: Bytes, _ hash: UInt64) -> Int? {
    let first = firstSlot(hash)
    let tag = tag(hash)
    for at in first..<first + Self.ways where tags[at] == tag {
      guard Bytes(slots[at].row)[0..<Int(slots[at].keyCount)] == key else { continue }
      return slots[at].checkedRanges == rangeCount || revalidate(key, at: at) ? at : nil
    }
    return nil
  }

  /// Evicts the row and returns false if a range that has changed may contain it.
  private mutating func revalidate(_ key: Bytes, at: Int) -> Bool {
    let unchecked: Range<Int> = Int(slots[at].checkedRanges)..<Int(rangeCount)
    guard unchecked.count <= Self.rangeLimit,
      !unchecked.contains(where: { ranges[$0 % Self.rangeLimit].contains(key) })
    else {
      evict(at)
      return false
    }
    slots[at].checkedRanges = rangeCount
    return true
  }

  /// Prefers an invalid slot of the key's set, and then one without a recent hit.
  private mutating func victim(for hash: UInt64) -> Int {
    let first = firstSlot(hash)
    for at in first..<first + Self.ways where tags[at] == 0 { return at }
    var way = Int(hash % UInt64(Self.ways))
    while slots[first + way].isReferenced {
      slots[first + way].isReferenced = false
      way = (way + 1) % Self.ways
    }
    return first + way
  }

  private mutating func store(_ key: Bytes, _ hash: UInt64, _ value: Bytes?, at: Int) {
    evict(at)
    let count = key.count + (value?.count ?? 0)
    var row = ByteWriter(capacity: count)
    unsafe row.append(fixed: count) { target in
      unsafe key.copy(to: target, at: 0)
      unsafe value?.copy(to: target, at: key.count)
    }
    let slot = Slot(
      row: row.bytes, checkedRanges: rangeCount, keyCount: UInt16(key.count), isAbsent: value == nil
    )
    // This ends within two passes, because `largestRow` fits in an empty cache.
    while freeBytes < slot.cost {
      hand = hand + 1 == slots.count ? 0 : hand + 1
      if slots[hand].isReferenced, tags[hand] != 0 {
        slots[hand].isReferenced = false
      } else {
        evict(hand)
      }
    }
    freeBytes -= slot.cost
    tags[at] = tag(hash)
    slots[at] = slot
  }

  private mutating func evict(_ at: Int) {
    freeBytes += slots[at].cost
    tags[at] = 0
    slots[at] = Slot()
  }
}
