internal import KVBase
internal import KVCommand
internal import KVSaga

/// What a saga has made of a record that it has locked; `nil`: it has deleted it.
struct PendingRecord {
  var key: Bytes
  var record: Record?
}

/// What sagas have written under their locks, as a view of the store has it: it stands in what they
/// have left at their keys (`SagaTable`).
struct PendingRecords<View: StateView> {
  private let view: View
  private let stateKey: StateKey

  init(_ view: View, _ stateKey: StateKey) {
    self.view = view
    self.stateKey = stateKey
  }

  /// `nil`: nothing is pending there.
  func record(_ keyspace: KeyspaceID, _ key: Bytes) throws(StorageError) -> Record?? {
    let name = SagaRowName.of(keyspace, key)
    guard let stored = try view.get(stateKey.record(.sagaState, name)) else { return nil }
    return try pending(in: stored, key)
  }

  /// In the order of the scan.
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
      // Without kind and keyspace.
      rows.append((name[5..<name.count], $1))
      return true
    }
    var records: [PendingRecord] = []
    for row in rows {
      guard let record = try pending(in: row.stored, row.key) else { continue }
      records.append(PendingRecord(key: row.key, record: record))
    }
    return records
  }

  private func pending(in stored: Bytes, _ key: Bytes) throws(StorageError) -> Record?? {
    let row = try RecordFormat.record(stored, of: stateKey.group, key)
    do throws(WireError) {
      var reader = ByteReader(row.value)
      return try SagaKey(from: &reader).pending
    } catch {
      throw .damaged("what a saga has left at \(key) of \(stateKey.group): \(error)")
    }
  }
}
