package import KVBase
package import KVCommand
package import KVNodeContract
package import KVWire

/// A request that the router passes to the cp engine.
package enum CPRequest: Sendable {
  case write(PendingWrite)
  case read(ReadCommand, ReadConstraints)
  /// A request that the leader executes in a job.
  indirect case call(LeaderJob.Call)
  indirect case atomicRead(AtomicRead)
}

/// The consistency level and limits of a read.
package struct ReadConstraints: Sendable {
  package var level: Consistency
  /// The read fails if it is still waiting for a heartbeat round or an index at this time.
  package var deadline: Instant
  /// Whether the client has set the deadline. It then also ends the reading of the state.
  package var hasClientDeadline = true
  package var cut: CutRequest.Shared?
  /// For session reads: the index that must be applied first.
  var after: LogIndex?
  /// For stale reads: the maximum acceptable age of the state.
  var maximumAge: TimeAmount?

  package init(level: Consistency, deadline: Instant, after: LogIndex?, maximumAge: TimeAmount?) {
    self.level = level
    self.deadline = deadline
    self.after = after
    self.maximumAge = maximumAge
  }
}
