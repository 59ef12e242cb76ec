internal import KVBase
internal import KVCommand
internal import KVFiles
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
  /// The size of each partition at its last compaction. If the size has not changed since, the
  /// partition is not compacted again.
  private var compactedAt: [PartitionID: UInt64] = [:]

  /// Measures disk usage; may block on file I/O. `loaded` has, per partition, the bytes that are
  /// still being loaded into the store.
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

  /// Returns a partition to compact: one that uses disk space although this node neither holds nor
  /// is receiving a replica of it. Compaction deletes no live data, so an outdated cluster map is
  /// harmless. It takes disk bandwidth from clients and moves for seconds, so it waits until the
  /// node is idle, unless space is short. For `load`, see `NodeGauges`.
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
