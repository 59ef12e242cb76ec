internal import CRocksDB

extension RocksStore {
  /// The number of SST files in each level. May block on RocksDB's lock.
  package var filesByLevel: [Int] {
    var counts: [Int] = []
    // RocksDB offers this property only as text, and has none beyond its last level.
    while let text = unsafe rocksdb_property_value(
      database.handle.raw, "rocksdb.num-files-at-level\(counts.count)")
    {
      counts.append(Int(unsafe String(cString: text)) ?? 0)
      unsafe rocksdb_free(text)
    }
    return counts
  }
}
