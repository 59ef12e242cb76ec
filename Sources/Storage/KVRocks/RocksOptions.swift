/// Memory limits and backpressure thresholds of the state store. The defaults suit a small node:
/// 32 MiB for each of the two caches, and at most 64 MiB of memtables under load.
package struct RocksOptions: Sendable, Hashable {
  /// Size at which a memtable is full. Small memtables are faster to search: an insert into a 16
  /// MiB memtable misses the CPU cache at most levels of the skip list.
  package var memtableBytes: Int
  /// Number of full memtables that are flushed to one file together.
  package var mergedMemtables: Int
  /// Size of a memtable's Bloom filter, as a fraction of the memtable's size.
  package var memtableFilterRatio: Double
  /// Maximum number of full memtables that may wait to be flushed before writes stop.
  package var maximumMemtables: Int
  /// Size of the cache for the data, index and filter blocks of SST files.
  package var blockCacheBytes: Int
  /// Size of the `RecordCache`, including its tables. 0 disables it.
  package var recordCacheBytes: Int
  package var maximumOpenFiles: Int
  /// Number of level 0 files that triggers their compaction.
  package var levelZeroCompactionTrigger: Int
  /// Number of level 0 files at which writes are slowed down. At `levelZeroStop` files, writes
  /// stop.
  package var levelZeroSlowdown: Int
  package var levelZeroStop: Int
  package var backgroundJobs: Int
  /// Bloom filter bits per key.
  package var filterBitsPerKey: Double
  /// Whether to compress with LZ4. Ignored if the library was built without LZ4.
  package var compresses: Bool

  package init() {
    memtableBytes = 2 << 20
    mergedMemtables = 8
    maximumMemtables = 31
    memtableFilterRatio = 0.02
    blockCacheBytes = 32 << 20
    recordCacheBytes = 32 << 20
    maximumOpenFiles = 256
    levelZeroCompactionTrigger = 12
    levelZeroSlowdown = 20
    levelZeroStop = 36
    backgroundJobs = 2
    filterBitsPerKey = 10
    compresses = true
  }

  /// Shrinks the files so that a compaction fits in half of `roomBytes`, as far as one memtable per
  /// file allows. RocksDB starts a compaction without regard to free space, and one that fills the
  /// disk makes the node's other writes fail.
  package mutating func fitCompactions(in roomBytes: UInt64) {
    let room = Int(clamping: roomBytes / 2)
    guard usualCompactionBytes > room else { return }
    levelZeroCompactionTrigger = 4
    while mergedMemtables > 1, usualCompactionBytes > room { mergedMemtables -= 1 }
  }

  /// A small block cache has four shards, so that each can hold an index block. A large one has up
  /// to 256, because a shard is locked while its hash table grows, which delays the event loop.
  var blockCacheShardBits: Int32 { (2..<8).first { blockCacheBytes >> $0 <= 128 << 20 } ?? 8 }
  /// The size at which the `WriteBuffer` accepts no further batch.
  var writeBufferBytes: Int { memtableBytes / 8 }
  /// The size of a flushed file.
  var fileBytes: Int { memtableBytes * mergedMemtables }
  /// The target size of the first level below level 0.
  var baseLevelBytes: Int { 8 * fileBytes }
  /// The input of a compaction of level 0, which overlaps all of the next level.
  var usualCompactionBytes: Int { levelZeroCompactionTrigger * fileBytes + baseLevelBytes }
  /// The target input size of a compaction below level 0, which `fitCompactions` must also cover.
  /// A compaction frees its input only when it ends. RocksDB may exceed this size, and does not
  /// apply it to a compaction of level 0 into the next level.
  var compactionStepBytes: Int { min(16 * fileBytes, usualCompactionBytes) }
}
