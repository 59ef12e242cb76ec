internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVNodeCore
internal import KVRocks
internal import KVState

/// What the state takes on the disk, and the space of partitions that have moved away.
struct DiskSpace: Sendable {
  /// Less of a partition is not worth a compaction.
  private static let leastReclaimedBytes: UInt64 = 4 << 20
  private static let idleLoad: UInt16 = 100

  /// As it was last measured.
  var usage = DiskUsage()
  var isMeasuring = false
  var isReclaiming = false
  /// What a partition took when it was last compacted: where that freed nothing, it is left alone.
  private var compactedAt: [PartitionID: UInt64] = [:]

  /// May look into files. `loaded`: by partition, what is on its way into the store.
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

  /// A partition that takes space here and neither has nor gets a replica here. A compaction
  /// deletes nothing that is live, so any map will do. It takes the disk from clients and moves for
  /// seconds, so it waits until the node is idle, unless space is short. `load`: see `NodeGauges`.
  mutating func nextToReclaim(_ map: ClusterMap, own: NodeID, load: UInt16) -> PartitionID? {
    let isIdle = load < Self.idleLoad && !map.isChangingMembers
    guard !isReclaiming, isIdle || usage.freeBytes < usage.stateBytes else { return nil }
    for (at, bytes) in usage.partitionBytes.enumerated() where bytes >= Self.leastReclaimedBytes {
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
