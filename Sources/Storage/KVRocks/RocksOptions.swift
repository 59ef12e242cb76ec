/// Memory limits and backpressure thresholds of the state store. The defaults suit a small node:
/// 32 MiB for each of the two caches, and at most 64 MiB of memtables under load.
package struct RocksOptions: Sendable, Hashable {
  /// The compaction backlog at which writes stop. They slow down from half of it.
  static let pendingByteLimit: Int = 64 << 30
  /// With more replicas, each compaction of level 0 would write and sync too many small files.
  private static let separatedReplicas: Int = 300
  private static let mostThreads: Int = 8
  /// The number of level 0 files from the trigger to the slowdown, and from there to the stop.
  private static let levelZeroMargin: Int = 8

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
  /// The target size of the first level below level 0, in flushed files. Level 0 is also compacted
  /// when it reaches this size.
  var baseLevelFiles: Int = 8
  /// Number of compactions that may run at once. Each needs its own free space.
  var compactions: Int = 1
  /// Number of threads that share a compaction of level 0 or a manual one.
  var subcompactions: Int = 1
  /// Whether each file below level 0 holds only one copy of one replica. A snapshot then fits
  /// between the files of the last level, and removing it rewrites no other replica's files.
  var separatesReplicas: Bool = true
  package var overrides: RocksOverrides = RocksOverrides()
  /// Bloom filter bits per key. A read of an absent key asks the filter of each level 0 file, and
  /// one false positive sends it to another thread. With the usual 10 bits, a fifth of them can go.
  package var filterBitsPerKey: Double
  /// Whether to compress with LZ4. Ignored if the library was built without LZ4.
  package var compresses: Bool
  /// Whether the store changes no file. Its writes then fail.
  package var isReadOnly = false

  package init() {
    memtableBytes = 2 << 20
    mergedMemtables = 8
    maximumMemtables = 31
    memtableFilterRatio = 0.02
    blockCacheBytes = 32 << 20
    recordCacheBytes = 32 << 20
    maximumOpenFiles = 256
    levelZeroCompactionTrigger = 12
    filterBitsPerKey = 14
    compresses = true
  }

  /// Derives the options from the machine. `roomBytes` is the space that compactions can rely on.
  package mutating func fit(roomBytes: UInt64, processors: Int, replicas: Int) {
    fitCompactions(in: roomBytes)
    levelZeroCompactionTrigger = overrides[.levelZeroTrigger] ?? levelZeroCompactionTrigger
    separatesReplicas = replicas <= Self.separatedReplicas
    let threads: Int = min(max(1, processors / 2), Self.mostThreads)
    // Only one compaction of level 0 runs at a time.
    let spare: Int = max(0, Int(clamping: roomBytes / 2) - usualCompactionBytes)
    compactions = overrides[.compactions] ?? min(threads, 1 + spare / compactionStepBytes)
    subcompactions = overrides[.subcompactions] ?? threads
  }

  /// Chooses the largest levels whose compaction fits in half of `roomBytes`, as far as one
  /// memtable per file allows. Larger levels rewrite the data less often. However, RocksDB starts a
  /// compaction without regard to free space, and one that fills the disk makes other writes fail.
  mutating func fitCompactions(in roomBytes: UInt64) {
    let room = Int(clamping: roomBytes / 2)
    for (trigger, files) in [(20, 32), (16, 16), (12, 8)] {
      levelZeroCompactionTrigger = trigger
      baseLevelFiles = files
      if usualCompactionBytes <= room { return }
    }
    levelZeroCompactionTrigger = 4
    while mergedMemtables > 1, usualCompactionBytes > room { mergedMemtables -= 1 }
  }

  /// Returns the argument of `WriteThrottle.adjust`.
  func backlog(levelZeroFiles: Int, pendingBytes: UInt64) -> Double {
    let byFiles = Double(levelZeroFiles - levelZeroLimit) / Double(Self.levelZeroMargin) + 1
    return max(byFiles, 2 * Double(pendingBytes) / Double(Self.pendingByteLimit) - 1)
  }

  /// The number of level 0 files at which RocksDB would delay writes, so that the node stops them.
  var levelZeroLimit: Int { levelZeroCompactionTrigger + 2 * Self.levelZeroMargin }
  /// A small block cache has four shards, so that each can hold an index block. A large one has up
  /// to 256, because a shard is locked while its hash table grows, which delays the event loop.
  var blockCacheShardBits: Int32 { (2..<8).first { blockCacheBytes >> $0 <= 128 << 20 } ?? 8 }
  /// The size at which the `WriteBuffer` accepts no further batch.
  var writeBufferBytes: Int { memtableBytes / 8 }
  /// The size of a flushed file.
  var fileBytes: Int { memtableBytes * mergedMemtables }
  /// The size of a file below level 0.
  var targetFileBytes: Int { overrides[.targetFile] ?? 2 * fileBytes }
  var baseLevelBytes: Int { overrides[.baseLevel] ?? baseLevelFiles * fileBytes }
  /// The input of a compaction of level 0, which overlaps all of the next level.
  var usualCompactionBytes: Int { levelZeroCompactionTrigger * fileBytes + baseLevelBytes }
  /// The target input size of a compaction below level 0, which `fitCompactions` must also cover.
  /// A compaction frees its input only when it ends. RocksDB may exceed this size, and does not
  /// apply it to a compaction of level 0 into the next level.
  var compactionStepBytes: Int { min(8 * targetFileBytes, usualCompactionBytes) }
}
