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

  private var unindexed: [(position: Position, version: LogIndex)] = []
  /// The latest write to each key. A `nil` value means that the key was deleted.
  private var latest: [Target: Record?] = [:]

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
    latest[Target(group: group, keyspace: keyspace, key: key)] = .some(record)
  }

  /// Returns this batch's latest write to a key: `.some(nil)` for a delete, or `.none` if the batch
  /// has not written the key.
  mutating func lookup(
    _ group: GroupID, _ keyspace: KeyspaceID, _ key: Bytes, in requests: [ApplyRequest]
  ) throws(WireError) -> Record?? {
    if !unindexed.isEmpty {
      for (position, version) in unindexed {
        try indexWrite(requests[position.request], position.entry, version)
      }
      unindexed.removeAll(keepingCapacity: true)
    }
    guard !latest.isEmpty else { return .none }
    return latest[Target(group: group, keyspace: keyspace, key: key)]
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
    switch mutation.effect(on: nil, at: version).change {
    case .none: break
    case .put(let value):
      note(request.group, keyspace, key, Record(version: version, value: value))
    case .delete: note(request.group, keyspace, key, nil)
    }
  }
}
