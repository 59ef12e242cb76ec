import KVBase
import KVCommand
import KVLeaderless
import KVPlacement
import KVRocks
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

  /// Returns the last live value in the replica's record.
  func value(of key: Bytes, in keyspace: LiveKeyspace) throws -> Bytes? {
    let query = APQuery.record(
      KeyName(keyspace.descriptor.id, key), keyspace.descriptor.apSettings.conflict)
    let partition = Ring.partition(of: key, partitions: keyspace.partitions)
    let response = try stores.apStates.value.read(partition, query, tier: .all)
    guard case .record(let record)? = response?.result else { return nil }
    return record.live.last?.value
  }

  /// Returns whether the key can be read without disk access. It asks the store, because only the
  /// event loop may call `APStates.read` with the `memory` tier.
  func isInMemory(_ key: Bytes, in keyspace: LiveKeyspace) throws -> Bool {
    let partition = Ring.partition(of: key, partitions: keyspace.partitions)
    let row = StateKey(partition).record(keyspace.descriptor.id, key)
    return try stores.apStates.value.store.get(row, tier: .memory) != .incomplete
  }
}
