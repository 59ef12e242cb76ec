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

  /// Measures disk usage; may block on file I/O. `loaded` has, per partition, the bytes of an
  /// incoming snapshot, which the store's own estimate does not include yet.
  static func measure(_ machines: StateMachines<RocksStore>, loaded: [Int], at path: String)
    -> DiskUsage
  {
    var usage = DiskUsage()
    // Unlike the measurement of `VolumeMeter`, this one does not count the ballast as free.
    usage.freeBytes = FileSystemSpace(at: path)?.freeBytes ?? 0
    usage.stateBytes = machines.approximateStateBytes
    usage.partitionBytes = loaded.indices.map {
      UInt64(loaded[$0] + machines.approximateBytes(of: PartitionID(UInt16($0))))
    }
    return usage
  }
}
