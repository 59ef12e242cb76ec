/// The limits of the cluster map.
package enum MapLimits {
  /// Maximum bytes of a keyspace name. A longer name is rejected.
  package static var keyspaceNameBytes: Int { 64 }
  /// Maximum number of keyspaces. Creating another fails with RESOURCE_EXHAUSTED.
  package static var keyspaces: Int { 1024 }
  /// Maximum number of recorded names of dropped cp keyspaces. The oldest record is dropped.
  static var formerKeyspaces: Int { 1024 }
  /// Maximum number of replaced disks recorded per member. The oldest record is dropped.
  package static var replacedDisksPerMember: Int { 32 }
  /// Maximum number of recorded data directories of removed members. The oldest record is dropped.
  package static var removedDirectories: Int { 1024 }
  /// The valid replication factors. Any other is rejected.
  package static var replicationFactors: ClosedRange<Int> { 1...7 }
  /// Maximum bytes of a key's siblings after all replicas have merged them.
  package static var mergedSiblingBytes: Int { 3 << 20 }
  /// Maximum bytes of a key's siblings at a write. Replicas that are cut off from each other accept
  /// writes independently, so each may accept only an equal share of `mergedSiblingBytes`.
  package static func siblingBytes(ofReplicas count: Int) -> Int {
    min(1 << 20, mergedSiblingBytes / max(1, count))
  }
  /// Maximum number of voters in the meta group. Additional nodes are learners.
  package static var metaVoters: Int { 5 }
  /// Default maximum number of concurrent partition moves; the rest wait unless they replace a lost
  /// replica. A cluster that has had an ap keyspace uses `stagedMovesAtOnce`, because ap moves
  /// mostly wait between their stages.
  package static var movesAtOnce: Int { 4 }
  package static var stagedMovesAtOnce: Int { 12 }
  /// Range to which a node clamps its configured transfer rate limit, in bytes per second.
  package static var transferRates: ClosedRange<Int> { (1 << 20)...(1 << 32) }
  /// Default maximum rate at which a node sends and receives snapshots and copies of ap replicas,
  /// in bytes per second. Transfers wait when they reach it.
  package static var transferBytesPerSecond: Int { 50 << 20 }
}
