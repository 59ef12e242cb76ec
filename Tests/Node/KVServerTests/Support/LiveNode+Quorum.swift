import KVBase
import KVCommand
import KVLeaderless
import KVPlacement
import KVState
import Testing

@testable import KVServer

/// An ap keyspace that a test has created.
struct LiveKeyspace {
  fileprivate let descriptor: KeyspaceDescriptor
  fileprivate let partitions: Int
}

extension LiveNode {
  /// Creates an ap keyspace, and returns once it is in the node's map.
  func makeKeyspace(_ name: String, _ settings: APSettings) throws -> LiveKeyspace {
    var map = ClusterMap.empty
    let isMade = try Self.wait {
      // Retry until the meta group has a leader. A duplicate creation is refused, so it does no
      // harm.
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

  /// Returns the last live value in the replica's record.
  func value(of key: Bytes, in keyspace: LiveKeyspace) throws -> Bytes? {
    guard case .record(let record)? = try read(key, in: keyspace, tier: .all)?.result else {
      return nil
    }
    return record.live.last?.value
  }

  /// Returns whether the key can be read without disk access.
  func isInMemory(_ key: Bytes, in keyspace: LiveKeyspace) throws -> Bool {
    try read(key, in: keyspace, tier: .memory) != nil
  }
}
