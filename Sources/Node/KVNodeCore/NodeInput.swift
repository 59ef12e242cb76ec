package import KVBase
package import KVLeaderless
package import KVState
package import KVWire

/// An input from a node's driver to its core. Both drivers, the server and the simulator, use this
/// type. The core's requests to the driver are in `NodeOutputs`.
package enum NodeInput: Sendable {
  /// A timer tick, due at least every `NodeCore.tickInterval`.
  case tick(NodeGauges)
  /// An inbound connection was accepted from the given address.
  case accepted(ConnectionID, from: String)
  /// An outbound connection that the core requested is now open.
  case opened(ConnectionID)
  /// A frame arrived. The driver must not modify its payload afterward.
  case frame(ConnectionID, Frame)
  /// Part of a frame arrived, or the other side consumed part of the data sent to it.
  case progressed(ConnectionID)
  /// The received bytes are not a valid frame.
  case unreadable(ConnectionID, WireError)
  /// A connection closed or could not be opened. `isRefused` is true if the TCP connection was
  /// refused. `because` is additional detail for the operator.
  case closed(ConnectionID, isRefused: Bool, because: String? = nil)
  /// Response to `NodeOutputs.persists`: all log writes up to and including this sequence number
  /// are durable. `end` is the byte offset at which the log ends after that write.
  case persisted(UInt64, end: LogPosition = LogPosition(0))
  /// Response to `NodeOutputs.applies`.
  case applied([ApplyResult])
  /// Response to `NodeOutputs.apApplies`.
  case apApplied([APStatus])
  /// Response to `NodeOutputs.apReads`.
  case apRead(UInt64, APQueryResponse)
  /// Response to `NodeOutputs.reads`. The result is `nil` if the group's state no longer exists.
  case readDone(UInt64, AppliedRead?)
  /// Response to `NodeOutputs.logReads`. The result is `nil` if the entries have been compacted.
  case logRead(UInt64, [LogEntry]?)
  /// Response to `NodeOutputs.snapshots`.
  indirect case snapshot(TransferID, SnapshotStep)
  /// Response to `NodeOutputs.flushState`; see `NodeConfiguration.flushed`.
  case stateFlushed([FlushedGroup])
  /// A datagram arrived at the node's address.
  case datagram(Bytes)
  /// Response to `NodeOutputs.incarnation`: the gossip incarnation number is durable.
  case gossipNumberSaved(UInt64)
  /// Response to `NodeOutputs.history`: the rollback detection data is durable.
  case historySaved
  /// Starts a graceful shutdown. The node rejects new work, transfers its leaderships, and finishes
  /// work in progress until `NodeCore.isDrained` is true.
  case shutdown
}

/// The result of a snapshot transfer step that the driver has executed.
package enum SnapshotStep: Sendable {
  /// The snapshot is open. The status describes its contents.
  case opened(GroupStatus)
  /// A chunk of the snapshot and the cursor of the next chunk. `next` is `nil` for the last chunk.
  case chunk(Bytes, next: Bytes?)
  /// An installation step completed. `problem` is the reason if the chunk was rejected, otherwise
  /// `nil`.
  case stepDone(problem: String?)
  /// The installation has ended. With a status, the snapshot is complete and durable. `nil` means
  /// that the snapshot was incomplete.
  case installed(GroupStatus?)
}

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

  package init(
    logRetainedBytes: Int = 0, logWrittenBytes: UInt64 = 0, disk: DiskUsage = DiskUsage(),
    isUnderPressure: Bool = false, load: UInt16 = 0
  ) {
    self.logRetainedBytes = logRetainedBytes
    self.logWrittenBytes = logWrittenBytes
    self.disk = disk
    self.isUnderPressure = isUnderPressure
    self.load = load
  }
}

/// Disk space used by the state store, and free space; see `ReplicaReport`.
package struct DiskUsage: Sendable {
  package var stateBytes = 0
  package var partitionBytes: [UInt64] = []
  package var freeBytes: UInt64 = 0

  package init() {}
}
