package import KVBase

/// Measurements that the driver passes to the core with every tick.
package struct NodeGauges: Sendable {
  package var logRetainedBytes: Int
  /// Bytes written to the log since the node started.
  package var logWrittenBytes: UInt64
  package var disk: DiskUsage
  /// The file systems that the node writes to. Empty if their free space is unknown.
  package var volumes: [Volume]
  /// Whether the state store is about to throttle writes.
  package var isUnderPressure: Bool
  /// Event loop utilization, 0 to 1000.
  package var load: UInt16
  /// The CPU time that the event loop's thread has used since it started.
  package var cpuTime: TimeAmount = .zero
  package var compactions: CompactionStatus
  /// Conditions that only the driver can detect, such as a certificate that expires soon.
  package var alarms: [Alarm] = []
  /// See `UsageReport.certificateExpiry`.
  package var certificateExpiry: UInt64 = 0
  /// Whether the driver may have omitted ticks before this one, because the node was idle.
  package var followsSleep = false

  package init(
    logRetainedBytes: Int = 0, logWrittenBytes: UInt64 = 0, disk: DiskUsage = DiskUsage(),
    volumes: [Volume] = [], isUnderPressure: Bool = false, load: UInt16 = 0,
    compactions: CompactionStatus = CompactionStatus()
  ) {
    self.logRetainedBytes = logRetainedBytes
    self.logWrittenBytes = logWrittenBytes
    self.disk = disk
    self.volumes = volumes
    self.isUnderPressure = isUnderPressure
    self.load = load
    self.compactions = compactions
  }
}

/// A file system that holds the state store or, if it is a different one, the log.
package struct Volume: Hashable, Sendable {
  package enum Contents: Sendable { case state, log }

  package var contents: Contents
  package var totalBytes: UInt64
  /// Includes the node's ballast file, which the node can release.
  package var freeBytes: UInt64

  package init(_ contents: Contents, totalBytes: UInt64, freeBytes: UInt64) {
    self.contents = contents
    self.totalBytes = totalBytes
    self.freeBytes = freeBytes
  }
}

/// Disk space used by the state store, and free space; see `ReplicaReport`.
package struct DiskUsage: Sendable {
  package var stateBytes = 0
  package var partitionBytes: [UInt64] = []
  /// The files of each partition's cp replica, and of the snapshot that it is receiving.
  package var replicas: GroupSizes = GroupSizes()
  package var incoming: GroupSizes = GroupSizes()
  package var freeBytes: UInt64 = 0

  package init() {}
}

/// A number of bytes for each partition's group. It is 0 for the meta group, and if it is unknown.
package struct GroupSizes: Hashable, Sendable {
  private let bytes: [Int]

  package init(_ bytes: [Int] = []) { self.bytes = bytes }

  package var largest: Int { bytes.max() ?? 0 }

  package subscript(group: GroupID) -> Int {
    let at = Int(group.rawValue) - 1
    return bytes.indices.contains(at) ? bytes[at] : 0
  }
}
