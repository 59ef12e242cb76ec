import KVBase
import KVCommand
import KVLeaderless
import KVPlacement
import KVState
import Testing

@testable import KVServer

/// A keyspace of mode ap, as a test made it.
struct LiveKeyspace {
  fileprivate let descriptor: KeyspaceDescriptor
  fileprivate let partitions: Int
}

extension LiveNode {
  /// Returns when the node knows it.
  func makeKeyspace(_ name: String, _ settings: APSettings) throws -> LiveKeyspace {
    var map = ClusterMap.empty
    let isMade = try Self.wait {
      // Before the meta group has a leader it refuses; a second one of the name is refused, too.
      send(.meta(.createKeyspace(name: name, mode: .ap, quorum: settings)))
      map = try self.map()
      return map.keyspaces.contains { $0.name == name }
    }
    try #require(isMade)
    return LiveKeyspace(
      descriptor: try #require(map.keyspaces.first { $0.name == name }),
      partitions: map.partitions)
  }

  func put(_ key: Bytes, _ value: Bytes, in keyspace: LiveKeyspace) {
    send(.mutate(keyspace: keyspace.descriptor.id, key: key, .put(value: value)))
  }

  private func read(
    _ key: Bytes, in keyspace: LiveKeyspace, tier: ReadTier
  ) throws -> APQueryResponse? {
    let query = APQuery.record(
      KeyName(keyspace.descriptor.id, key), keyspace.descriptor.apSettings.conflict)
    let partition = Ring.partition(of: key, partitions: keyspace.partitions)
    return try stores.apStates.value.read(partition, query, tier: tier)
  }

  /// The last value that the replica holds.
  func value(of key: Bytes, in keyspace: LiveKeyspace) throws -> Bytes? {
    guard case .record(let record)? = try read(key, in: keyspace, tier: .all)?.result else {
      return nil
    }
    return record.live.last?.value
  }

  /// Whether a read of it needs no file.
  func isInMemory(_ key: Bytes, in keyspace: LiveKeyspace) throws -> Bool {
    try read(key, in: keyspace, tier: .memory) != nil
  }
}
