internal import KVBase
internal import KVCommand
internal import KVSaga

/// The value that a saga has written to a key that it has locked. `record` is `nil` if the saga
/// deleted the key.
struct PendingRecord {
  var key: Bytes
  var record: Record?
}

/// Reads the uncommitted values that sagas have written to keys that they have locked. Such a value
/// is stored with the key's write intents (see `SagaTable`). The record that ordinary reads see
/// does not include the value while the lock is held.
struct PendingRecords<View: StateView> {
  private let view: View
  private let stateKey: StateKey

  init(_ view: View, _ stateKey: StateKey) {
    self.view = view
    self.stateKey = stateKey
  }

  /// Returns the key's uncommitted saga write: `.some(nil)` for a delete, or `.none` if there is no
  /// such write.
  func record(_ keyspace: KeyspaceID, _ key: Bytes) throws(StorageError) -> Record?? {
    let name = SagaRowName.of(keyspace, key)
    guard let stored = try view.get(stateKey.record(.sagaState, name)) else { return nil }
    return try state(in: stored, key).pending
  }

  func hasIntent(_ keyspace: KeyspaceID, _ key: Bytes) throws(StorageError) -> Bool {
    let name: Bytes = SagaRowName.of(keyspace, key)
    guard let stored: Bytes = try view.get(stateKey.record(.sagaState, name)) else { return false }
    return try !state(in: stored, key).intents.isEmpty
  }

  /// Returns the pending writes in the scan's range, in scan order.
  func all(in scan: ScanCommand) throws(StorageError) -> [PendingRecord] {
    let first = SagaRowName.of(scan.keyspace, scan.from)
    let end =
      scan.to.map { SagaRowName.of(scan.keyspace, $0) }
      ?? SagaRowName.of(KeyspaceID(scan.keyspace.rawValue + 1), Bytes())
    var rows: [(key: Bytes, stored: Bytes)] = []
    try view.scan(
      from: stateKey.record(.sagaState, first), to: stateKey.record(.sagaState, end),
      descending: scan.descending
    ) {
      let name = StateKey.userKey(in: $0)
      // Strip the kind byte and the keyspace ID.
      rows.append((name[5..<name.count], $1))
      return true
    }
    var records: [PendingRecord] = []
    for row in rows {
      guard let record = try state(in: row.stored, row.key).pending else { continue }
      records.append(PendingRecord(key: row.key, record: record))
    }
    return records
  }

  private func state(in stored: Bytes, _ key: Bytes) throws(StorageError) -> SagaKey {
    let row = try RecordFormat.record(stored, of: stateKey.group, key)
    do throws(WireError) {
      var reader = ByteReader(row.value)
      return try SagaKey(from: &reader)
    } catch {
      throw .damaged("cannot decode the saga state for key \(key) of \(stateKey.group): \(error)")
    }
  }
}
