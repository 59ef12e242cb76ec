internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVPlacement
internal import KVState

/// A Raft group's state in a scratch copy, after its whole log was applied.
struct RecoveredGroup<Store: StateStore> {
  private let store: Store
  let key: StateKey
  let progress: GroupProgress
  let status: GroupStatus
  /// The last entry of the surviving log. The recovery's own entries follow it.
  var lastVersion = LogIndex.zero

  init(store: Store, key: StateKey, status: GroupStatus) throws(StorageError) {
    self.store = store
    self.key = key
    self.status = status
    // Successive batches store their progress in different rows.
    var latest: GroupProgress?
    let from = key.meta(.progress)
    let to = key.meta(.configuration)
    try store.makeView().scan(from: from, to: to, descending: false) { _, row in
      latest = try? GroupMetaFormat.progressRow(row).progress
      return latest?.index != status.appliedIndex
    }
    guard let latest, latest.index == status.appliedIndex else {
      throw .damaged("the state of \(key.group) does not record its applied index")
    }
    progress = latest
  }

  /// Visits the rows of a keyspace in key order.
  func scan(
    _ keyspace: KeyspaceID, visit: (BackupPage.Row) throws(StorageError) -> Void
  ) throws(StorageError) {
    let range = key.records(of: keyspace)
    _ = try store.makeView().scanResult(from: range.from, to: range.to) {
      (row, value) throws(StorageError) in
      try visit(BackupPage.Row(keyspace: keyspace, key: StateKey.userKey(in: row), value: value))
      return true
    }.get()
  }

  /// Returns the user keyspaces that have records, with one seek for each.
  func keyspaces() throws(StorageError) -> [KeyspaceID] {
    let view = try store.makeView()
    let end = key.records(of: .firstInternal).from
    var found: [KeyspaceID] = []
    var from = key.start(of: .record)
    while from < end {
      let start = from
      from = end
      try view.scan(from: start, to: end, descending: false) { row, _ in
        let keyspace = KeyspaceID(row.load(UInt32.self, at: StateKey.prefixSize + 1))
        found.append(keyspace)
        from = key.records(of: keyspace).to
        return false
      }
    }
    return found
  }

  func histories() throws(StorageError) -> [HistoryHead] {
    try HistoryHead.all(of: key, in: store.makeView())
  }

  /// Whether the keyspace has a record whose key hashes to another partition, which shows that the
  /// keyspace is pinned.
  func hasForeignKey(in keyspace: KeyspaceID, partitions: Int) throws(StorageError) -> Bool {
    let range = key.records(of: keyspace)
    var isFound = false
    try store.makeView().scan(from: range.from, to: range.to, descending: false) { row, _ in
      let partition = Ring.partition(of: StateKey.userKey(in: row), partitions: partitions)
      isFound = GroupID(partition: partition) != key.group
      return !isFound
    }
    return isFound
  }

  func transactions() throws(StorageError) -> TwoPhaseTable {
    try TwoPhaseTable(key, in: store.makeView())
  }

  func version(at index: LogIndex) -> LogIndex { LogIndex(index.rawValue + progress.versionBase) }

  func sagas() throws(StorageError) -> SagaInventory {
    var inventory = SagaInventory()
    inventory.lastVersion = lastVersion
    for keyspace in [KeyspaceID.parkedSagas, .sagas, .sagaState] {
      try scan(keyspace) { row throws(StorageError) in
        do throws(WireError) {
          try inventory.add(row)
        } catch {
          throw .damaged("cannot decode the saga state of \(key.group): \(error)")
        }
      }
    }
    return inventory
  }

  func write(_ changes: [SagaRepair.Change]) throws(StorageError) {
    guard !changes.isEmpty else { return }
    var batch = MemoryBatch()
    var header = ByteWriter()
    for change in changes {
      let row = key.record(change.name.keyspace, change.name.key)
      if let record = change.record {
        RecordFormat.appendHeader(of: record, to: &header)
        batch.put(key: row, header: header.take(), value: record.value)
      } else {
        batch.delete(key: row)
      }
    }
    try store.write(&batch)
  }
}
