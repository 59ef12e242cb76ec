internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVLog
internal import KVState

/// The merged rows of one ap keyspace in one partition, in key order. It reads the survivors' pages
/// and merges them as a backup does.
struct SurvivingAPRows<Store: StateStore, Log: LogStore> {
  private let partition: PartitionID
  private let keyspace: KeyspaceDescriptor
  /// Each survivor with the first key of its next page.
  private var cursors: [(survivor: Survivor<Store, Log>, from: Bytes)]
  private var merge: APMerge

  init(
    _ partition: PartitionID, _ keyspace: KeyspaceDescriptor, _ survivors: [Survivor<Store, Log>]
  ) throws(StorageError) {
    self.partition = partition
    self.keyspace = keyspace
    cursors = survivors.map { ($0, Bytes()) }
    merge = APMerge(
      try survivors.map { survivor throws(StorageError) in try survivor.apProgress(partition) })
  }

  mutating func next() throws(StorageError) -> BackupPage.Row? {
    while !merge.isDone {
      if let source = merge.starvedSource {
        try readPage(of: source)
        continue
      }
      do {
        if let row = try merge.next() { return row }
      } catch {
        throw .damaged("keyspace '\(keyspace.name)' cannot be merged: \(error)")
      }
    }
    return nil
  }

  private mutating func readPage(of source: Int) throws(StorageError) {
    let (survivor, from) = cursors[source]
    var page = BackupPage()
    for keyed in try survivor.apRecords(partition, keyspace.id, from: from) ?? [] {
      let key = keyed.name.key
      guard keyed.record.policy == keyspace.apSettings.conflict else {
        throw .damaged("key \(key) of keyspace '\(keyspace.name)' has another conflict policy")
      }
      page.append(BackupPage.Row(keyspace: keyspace.id, key: key, value: keyed.record.encoded))
    }
    let next = page.rows.last.flatMap { KeyOrder.successor(of: $0.key) }
    if let next { cursors[source].from = next }
    merge.add(page, isLast: next == nil, from: source)
  }
}
