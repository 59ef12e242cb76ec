internal import KVBase
internal import KVFiles
internal import KVNodeContract
internal import KVRocks
internal import KVState

/// Measures the disk usage of the state store.
struct DiskSpace: Sendable {
  /// The most recent measurement.
  var usage = DiskUsage()
  var isMeasuring = false
  /// The store's estimate for each partition.
  private var storedBytes: [Int] = []

  /// Measures disk usage; may block on file I/O. `loaded` has, per partition, the bytes of an
  /// incoming snapshot, which the store's own estimate does not include yet.
  func measured(_ machines: StateMachines<RocksStore>, loaded: [Int], at path: String) -> Self {
    var next = Self()
    // Unlike the measurement of `VolumeMeter`, this one does not count the ballast as free.
    next.usage.freeBytes = FileSystemSpace(at: path)?.freeBytes ?? 0
    next.usage.stateBytes = machines.approximateStateBytes
    // The estimates cover only files, so an unchanged total means that they still hold.
    let isCurrent = next.usage.stateBytes == usage.stateBytes && storedBytes.count == loaded.count
    next.storedBytes =
      isCurrent
      ? storedBytes : loaded.indices.map { machines.approximateBytes(of: PartitionID(UInt16($0))) }
    next.usage.partitionBytes = zip(loaded, next.storedBytes).map { UInt64($0 + $1) }
    next.usage.incoming = GroupSizes(loaded)
    next.usage.replicas =
      isCurrent
      ? usage.replicas
      : GroupSizes(loaded.indices.map { machines.approximateBytes(of: GroupID(UInt32($0 + 1))) })
    return next
  }
}
