internal import KVBase
internal import KVLeaderless

/// In-memory index of the hints stored for other replicas. The hinted keys themselves are in the
/// store. This table detects duplicates and tracks the totals, so a key that is written a thousand
/// times counts as one hint.
struct HintTable {
  private struct Keyspace {
    /// Record size in bytes, by key hash. Two keys with the same hash count as one.
    var sizes: [UInt64: UInt32] = [:]
    var bytes = 0
  }

  private struct Target {
    let replica: ReplicaID
    let since: HybridTime
    /// Used only for lookup and removal, never iterated.
    var keyspaces: [KeyspaceID: Keyspace] = [:]
    var keys = 0
    var bytes = 0
  }

  /// Sorted by replica. Every target has at least one hint.
  private var targets: [Target] = []

  var backlogs: [HintBacklog] {
    targets.map {
      HintBacklog(replica: $0.replica, keys: $0.keys, bytes: $0.bytes, since: $0.since)
    }
  }

  var replicas: [ReplicaID] { targets.map(\.replica) }

  /// Adds or updates a hint. Returns false if the replica had no hints before.
  mutating func insert(
    _ replica: ReplicaID, _ keyspace: KeyspaceID, hash: UInt64, bytes: UInt32, since: HybridTime
  ) -> Bool {
    let at = targets.firstIndex { $0.replica >= replica } ?? targets.count
    let isKnown = at < targets.count && targets[at].replica == replica
    if !isKnown { targets.insert(Target(replica: replica, since: since), at: at) }
    let before = targets[at].keyspaces[keyspace, default: Keyspace()]
      .sizes.updateValue(bytes, forKey: hash)
    let change = Int(bytes) - Int(before ?? 0)
    targets[at].keyspaces[keyspace]?.bytes += change
    targets[at].bytes += change
    if before == nil { targets[at].keys += 1 }
    return isKnown
  }

  /// Removes one hint. Returns true if it was the replica's last hint.
  mutating func remove(_ replica: ReplicaID, _ keyspace: KeyspaceID, hash: UInt64) -> Bool {
    guard let at = targets.firstIndex(where: { $0.replica == replica }),
      let bytes = targets[at].keyspaces[keyspace]?.sizes.removeValue(forKey: hash)
    else { return false }
    targets[at].keyspaces[keyspace]?.bytes -= Int(bytes)
    targets[at].bytes -= Int(bytes)
    targets[at].keys -= 1
    return removeEmpty(at)
  }

  mutating func remove(_ replica: ReplicaID) { targets.removeAll { $0.replica == replica } }

  /// Removes the replica's hints in one keyspace. Returns true if those were its last hints.
  mutating func remove(_ replica: ReplicaID, _ keyspace: KeyspaceID) -> Bool {
    guard let at = targets.firstIndex(where: { $0.replica == replica }),
      let removed = targets[at].keyspaces.removeValue(forKey: keyspace)
    else { return false }
    targets[at].bytes -= removed.bytes
    targets[at].keys -= removed.sizes.count
    return removeEmpty(at)
  }

  private mutating func removeEmpty(_ at: Int) -> Bool {
    guard targets[at].keys == 0 else { return false }
    targets.remove(at: at)
    return true
  }
}
