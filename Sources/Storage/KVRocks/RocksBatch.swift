internal import CRocksDB
package import KVBase
internal import KVState

/// A set of changes that RocksDB applies atomically. This is a reference type, so copies share
/// their changes. Only one thread at a time may use a batch.
package final class RocksBatch: StateBatch {
  let handle = WriteBatchHandle()
  /// The batch's deletions, for `DeletedSpans`. `to` is `nil` for a single row.
  private(set) var deletions: [(from: Bytes, to: Bytes?)] = []

  package init() {}

  package func put(key: Bytes, header: Bytes, value: Bytes) {
    unsafe key.withCharacters { keyStart, keyCount in
      unsafe header.withCharacters { headerStart, headerCount in
        unsafe value.withCharacters { valueStart, valueCount in
          var keyStart = unsafe keyStart
          var keyCount = keyCount
          // A homogeneous tuple has the same layout as a C array.
          var starts = unsafe (headerStart, valueStart)
          var counts = (headerCount, valueCount)
          unsafe withUnsafePointer(to: &starts) { starts in
            unsafe withUnsafePointer(to: &counts) { counts in
              unsafe rocksdb_writebatch_putv(
                handle.raw, 1, &keyStart, &keyCount, 2,
                UnsafeRawPointer(starts).assumingMemoryBound(to: UnsafePointer<CChar>?.self),
                UnsafeRawPointer(counts).assumingMemoryBound(to: Int.self))
            }
          }
        }
      }
    }
  }

  package func delete(key: Bytes) {
    if DeletedSpans.tracks(key) { deletions.append((key, nil)) }
    unsafe key.withCharacters { unsafe rocksdb_writebatch_delete(handle.raw, $0, $1) }
  }

  package func deleteRange(from: Bytes, to: Bytes) {
    // RocksDB rejects or mishandles a range whose end is before its start.
    guard from < to else { return }
    deletions.append((from, to))
    unsafe from.withCharacters { fromStart, fromCount in
      unsafe to.withCharacters { toStart, toCount in
        unsafe rocksdb_writebatch_delete_range(
          handle.raw, fromStart, fromCount, toStart, toCount)
      }
    }
  }

  package func removeAll() {
    unsafe rocksdb_writebatch_clear(handle.raw)
    deletions.empty()
  }

  package var isEmpty: Bool { unsafe rocksdb_writebatch_count(handle.raw) == 0 }
}
