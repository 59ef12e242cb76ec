/// Measurements that the driver passes to the core with every tick.
package struct NodeGauges: Sendable {
  package var logRetainedBytes: Int
  /// Bytes written to the log since the node started.
  package var logWrittenBytes: UInt64
  package var disk: DiskUsage
  /// Whether the state store is about to throttle writes.
  package var isUnderPressure: Bool
  /// Event loop utilization, 0 to 1000.
  package var load: UInt16
  package var compactions: CompactionStatus

  package init(
    logRetainedBytes: Int = 0, logWrittenBytes: UInt64 = 0, disk: DiskUsage = DiskUsage(),
    isUnderPressure: Bool = false, load: UInt16 = 0,
    compactions: CompactionStatus = CompactionStatus()
  ) {
    self.logRetainedBytes = logRetainedBytes
    self.logWrittenBytes = logWrittenBytes
    self.disk = disk
    self.isUnderPressure = isUnderPressure
    self.load = load
    self.compactions = compactions
  }
}

/// Disk space used by the state store, and free space; see `ReplicaReport`.
package struct DiskUsage: Sendable {
  package var stateBytes = 0
  package var partitionBytes: [UInt64] = []
  package var freeBytes: UInt64 = 0

  package init() {}
}
