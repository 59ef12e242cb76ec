internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Finds the log indexes at which new subscriptions start, with a linearizable read per partition.
struct ChannelPositions {
  let database: Database

  /// Adds the partitions that `known` lacks.
  func read(_ channels: [Bytes], arePrefixes: Bool, known: [PartitionID: LogIndex])
    async throws(StoreError) -> [PartitionID: LogIndex]
  {
    let layout = database.layout
    let all = layout.partitionIDs
    var positions = known
    for channel in channels {
      let key = channel.isEmpty ? "*" : channel
      let own = layout.partition(of: key)
      for partition in arePrefixes ? all : [own] where positions[partition] == nil {
        let scan = ScanCommand(
          keyspace: layout.keyspace.id, from: key, to: KeyRange(key: key).to, descending: false,
          keysOnly: true, limit: 1)
        switch try await database.read(
          partition == own ? .get(key: key) : .partitionPage(partition, scan))
        {
        case .record(_, let receipt): positions[partition] = receipt.index
        case .page(let page): positions[partition] = page.receipt?.index
        case let outcome: throw StoreError(withoutEffect: outcome)
        }
      }
    }
    return positions
  }
}
