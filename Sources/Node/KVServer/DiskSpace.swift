internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVNodeContract
internal import KVNodeCore
internal import KVRocks
internal import KVState

/// Measures the disk usage of the state store and selects partitions that have moved away, so that
/// their space can be reclaimed.
struct DiskSpace: Sendable {
  /// A partition that uses fewer bytes than this is not worth a compaction.
  private static let minimumReclaimedBytes: UInt64 = 4 << 20
  private static let idleLoad: UInt16 = 100

  /// The most recent measurement.
  var usage = DiskUsage()
  var isMeasuring = false
  var isReclaiming = false
  /// The size of each partition just before its last compaction. An unchanged size means that the
  /// compaction freed nothing, so it is not repeated.
  private var compactedAt: [PartitionID: UInt64] = [:]

  /// Measures disk usage; may block on file I/O. `loaded` has, per partition, the bytes of an
  /// incoming snapshot, which the store's own estimate does not include yet.
  static func measure(_ machines: StateMachines<RocksStore>, loaded: [Int], at path: String)
    -> DiskUsage
  {
    var usage = DiskUsage()
    usage.freeBytes = Files.freeBytes(at: path)
    usage.stateBytes = machines.approximateStateBytes
    usage.partitionBytes = loaded.indices.map {
      UInt64(loaded[$0] + machines.approximateBytes(of: PartitionID(UInt16($0))))
    }
    return usage
  }

  /// Returns a partition to compact: one that still uses disk space although this node has no
  /// replica of it and is not receiving one. Compaction deletes no live data, so an outdated
  /// cluster map is harmless. Compaction competes with clients and replica moves for the disk for
  /// seconds, so it waits until the node is idle, unless space is short. `load` is the event loop
  /// utilization, 0 to 1000.
  mutating func nextToReclaim(_ map: ClusterMap, own: NodeID, load: UInt16) -> PartitionID? {
    let isIdle = load < Self.idleLoad && !map.isChangingMembers
    guard !isReclaiming, isIdle || usage.freeBytes < usage.stateBytes else { return nil }
    for (at, bytes) in usage.partitionBytes.enumerated() where bytes >= Self.minimumReclaimedBytes {
      let partition = PartitionID(UInt16(at))
      guard let set = map.replicaSet(of: GroupID(partition: partition)),
        set.replica(on: own) == nil, set.move?.replica(on: own) == nil,
        compactedAt.updateValue(bytes, forKey: partition) != bytes
      else { continue }
      isReclaiming = true
      return partition
    }
    return nil
  }
}
