package import KVBase
package import KVLeaderless
package import KVNodeContract
package import KVState
package import KVWire

/// An input from a node's driver to its core. The core's requests to the driver are in
/// `NodeOutputs`.
package enum NodeInput: Sendable {
  /// A timer tick, due at least every `NodeConfiguration.tickInterval`.
  case tick(NodeGauges)
  /// An inbound connection was accepted from the given address.
  case accepted(ConnectionID, from: String)
  /// An outbound connection that the core requested is now open.
  case opened(ConnectionID)
  /// Describes an inbound or outbound connection before its first frame arrives. Without this
  /// input, the connection is plaintext and not on loopback.
  indirect case secured(ConnectionID, ChannelSecurity)
  /// A frame arrived. The driver must not modify its payload afterward.
  case frame(ConnectionID, Frame)
  /// For tests and the simulator's upgrade operator, which send a request without opening a link.
  /// That also lets a test check access control for a caller that never sent a HELLO. The request
  /// gets exactly one entry in `NodeOutputs.replies`. The case is indirect so that it does not
  /// enlarge every input.
  indirect case request(Request, from: Caller)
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
  case applied([ApplyReport])
  /// Response to `NodeOutputs.apApplies`.
  case apApplied([APStatus])
  /// Response to `NodeOutputs.apReads`.
  case apRead(UInt64, APQueryResponse)
  /// Response to `NodeOutputs.reads`. The result is `nil` if the group's state no longer exists.
  case readDone(UInt64, AppliedRead?)
  /// Replace `readDone` and `apRead` if the request was abandoned or its deadline has passed.
  case readStopped(UInt64), apReadStopped(UInt64)
  /// Response to `NodeOutputs.jobs`, with the job's number and group.
  indirect case executed(UInt64, GroupID, LeaderJob.Outcome)
  /// Response to `NodeOutputs.logReads`. The result is `nil` if the entries have been compacted.
  case logRead(UInt64, [LogEntry]?)
  /// Response to `NodeOutputs.snapshots`.
  indirect case snapshot(TransferID, SnapshotStep)
  /// Response to `NodeOutputs.digests`.
  indirect case digested(GroupID, LogIndex, DigestStep)
  /// Response to `NodeOutputs.flushState`; see `NodeConfiguration.flushed`.
  case stateFlushed([FlushedGroup])
  /// The results of another worker.
  indirect case report(WorkerReport)
  /// A datagram arrived at the node's address.
  case datagram(Bytes)
  /// Response to `NodeOutputs.incarnation`: the gossip incarnation number is durable.
  case gossipNumberSaved(UInt64)
  /// Response to `NodeOutputs.lineage`: the rollback detection data is durable.
  case lineageSaved
  /// Response to `NodeOutputs.identity`.
  case identitySaved(ClusterVersion)
  /// Response to `NodeOutputs.upgradeHold`.
  case upgradeHoldSaved(Bool)
  /// Starts a graceful shutdown. The node rejects new work, transfers its leaderships, and finishes
  /// work in progress until `NodeCore.isDrained` is true.
  case shutdown
}
