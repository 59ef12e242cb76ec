internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVState

/// Merges the surviving replicas of one ap keyspace in one partition, in key order. It holds one
/// page of each replica in memory.
struct APMerge {
  private struct Cursor {
    var survivor: Survivor
    var page: ArraySlice<KeyedRecord> = []
    /// The first key of the next page, or `nil` after the last page.
    var from: Bytes? = Bytes()
  }

  private let partition: PartitionID
  private let keyspace: KeyspaceDescriptor
  private let choice: APChoice
  private var cursors: [Cursor]

  init(
    _ partition: PartitionID, _ keyspace: KeyspaceDescriptor, _ choice: APChoice,
    _ survivors: [Survivor]
  ) {
    (self.partition, self.keyspace, self.choice) = (partition, keyspace, choice)
    cursors = choice.replicas.map { Cursor(survivor: survivors[$0.survivor]) }
  }

  mutating func next() throws(StorageError) -> BackupPage.Row? {
    let policy = keyspace.apSettings.conflict
    while let key = try lowestKey() {
      let records = cursors.indices.map { at in
        cursors[at].page.first?.name.key == key ? cursors[at].page.removeFirst().record : nil
      }
      guard records.allSatisfy({ $0?.policy ?? policy == policy }) else {
        throw .damaged("key \(key) of keyspace '\(keyspace.name)' has another conflict policy")
      }
      if let merged = choice.merge(records, policy: policy) {
        return BackupPage.Row(keyspace: keyspace.id, key: key, value: merged.encoded)
      }
    }
    return nil
  }

  private mutating func lowestKey() throws(StorageError) -> Bytes? {
    for at in cursors.indices where cursors[at].page.isEmpty {
      guard let from = cursors[at].from else { continue }
      let page = try cursors[at].survivor.apRecords(partition, keyspace.id, from: from) ?? []
      cursors[at].page = page[...]
      cursors[at].from = page.last.map { Bytes($0.name.key.array + [0]) }
    }
    return cursors.compactMap { $0.page.first?.name.key }.min()
  }
}
