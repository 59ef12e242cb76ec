internal import KVMetrics
internal import KVRocks

/// The properties of the state store that are exported as gauges.
struct RocksMetrics: Sendable {
  private static let gauges: [(name: String, property: String, help: String)] = [
    ("memtable_bytes", "cur-size-all-mem-tables", "Size of the active and unflushed memtables."),
    ("immutable_memtables", "num-immutable-mem-table", "Full memtables that are not flushed yet."),
    ("block_cache_bytes", "block-cache-usage", "Size of the blocks in the block cache."),
    ("block_cache_capacity_bytes", "block-cache-capacity", "Capacity of the block cache."),
    (
      "pending_compaction_bytes", "estimate-pending-compaction-bytes",
      "Estimated bytes that compactions have to rewrite."
    ),
    ("running_compactions", "num-running-compactions", "Compactions in progress."),
    ("sst_bytes", "total-sst-files-size", "Size of all SST files."),
  ]

  private let values: [UInt64]
  private let filesByLevel: [Int]
  private let isStalled: Bool
  private let backgroundErrors: UInt64

  /// May block on RocksDB's lock.
  init(_ store: RocksStore) {
    values = Self.gauges.map { store.property("rocksdb." + $0.property) }
    filesByLevel = store.filesByLevel
    let isDelayed: Bool = ["rocksdb.is-write-stopped", "rocksdb.actual-delayed-write-rate"].contains
    {
      store.property($0) != 0
    }
    isStalled = isDelayed || store.writeRateLimit > 0
    backgroundErrors = store.property("rocksdb.background-errors")
  }

  func write(to writer: inout MetricsWriter) {
    for (gauge, value) in zip(Self.gauges, values) {
      writer.single("rocksdb_" + gauge.name, .gauge, gauge.help, value)
    }
    writer.gauges(
      "rocksdb_files", "SST files in each level.", by: "lsm_level",
      filesByLevel.enumerated().map { ("\($0)", $1) })
    writer.flag("rocksdb_write_stalled", "Whether RocksDB delays or stops writes.", isStalled)
    writer.single(
      "rocksdb_background_errors_total", .counter, "Failed flushes and compactions.",
      backgroundErrors)
  }
}
