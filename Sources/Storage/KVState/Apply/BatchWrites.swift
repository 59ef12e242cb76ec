internal import KVBase
internal import KVCommand

/// Tracks the writes of one apply batch, so that later entries in the batch can read them.
///
/// A mutation that needs no record (a plain put) reads nothing, and most batches contain only such
/// mutations. For these writes only the entry's position is recorded. When the batch needs a read,
/// those entries are decoded again and their writes are indexed by key.
struct BatchWrites {
  private struct Target: Hashable {
    var group: GroupID
    var keyspace: KeyspaceID
    var key: Bytes
  }

  /// Identifies an entry by its request's index in the batch and its index in that request.
  struct Position {
    var request: Int
    var entry: Int
  }

  private struct Write {
    /// `nil` if the key was deleted.
    var record: Record?
    /// The number of unindexed writes that the batch had before this one.
    var order: Int
  }

  private var unindexed: [(position: Position, version: LogIndex)] = []
  /// The number of writes that have been moved from `unindexed` to `latest`.
  private var indexed: Int = 0
  private var latest: [Target: Write] = [:]

  /// Clears the writes and releases the buffers that they reference.
  mutating func removeAll() {
    unindexed.removeAll(keepingCapacity: true)
    if !latest.isEmpty { latest.removeAll(keepingCapacity: latest.count < 4096) }
  }

  /// Records the write of a mutation that did not read its record.
  mutating func note(_ position: Position, version: LogIndex) {
    unindexed.append((position, version))
  }

  /// Records a write under its key. A `nil` record means a delete.
  mutating func note(_ group: GroupID, _ keyspace: KeyspaceID, _ key: Bytes, _ record: Record?) {
    latest[Target(group: group, keyspace: keyspace, key: key)] = Write(
      record: record, order: indexed + unindexed.count)
  }

  /// Returns this batch's latest write to a key: `.some(nil)` for a delete, or `.none` if the batch
  /// has not written the key.
  mutating func lookup(
    _ group: GroupID, _ keyspace: KeyspaceID, _ key: Bytes, in requests: [ApplyRequest]
  ) throws(WireError) -> Record?? {
    if !unindexed.isEmpty {
      for (position, version) in unindexed {
        try indexWrite(requests[position.request], position.entry, version)
        indexed += 1
      }
      unindexed.removeAll(keepingCapacity: true)
    }
    guard !latest.isEmpty else { return .none }
    return latest[Target(group: group, keyspace: keyspace, key: key)].map { $0.record }
  }

  private mutating func indexWrite(
    _ request: ApplyRequest, _ position: Int, _ version: LogIndex
  ) throws(WireError) {
    let entry = request.entries[position]
    let command: Command
    do {
      command = try Command(decoding: entry.payload)
    } catch {
      guard let imported = ImportedEntry.unwrapping(entry) else { throw error }
      command = imported.command
    }
    guard case .mutate(let keyspace, let key, let mutation) = command.body else {
      preconditionFailure(
        "invalid apply batch: log entry \(entry.index) is listed as a write but is not a mutation")
    }
    // A later write may have been noted without a lookup, as a transaction's blind put is.
    let target = Target(group: request.group, keyspace: keyspace, key: key)
    guard (latest[target]?.order ?? indexed) <= indexed else { return }
    switch mutation.effect(on: nil, at: version).change {
    case .none: break
    case .put(let value):
      latest[target] = Write(record: Record(version: version, value: value), order: indexed)
    case .delete: latest[target] = Write(record: nil, order: indexed)
    }
  }
}
