internal import KVBase
internal import KVCommand
internal import KVState
internal import KVWire

/// A request that the router passes to the engine of a partition.
enum EngineRequest: Sendable {
  /// An encoded command, exactly as the client sent it.
  case mutate(Bytes)
  case read(ReadCommand, ReadConstraints)
}

/// The consistency level and limits of a read.
struct ReadConstraints: Sendable {
  var level: Consistency
  /// The read fails if it is still waiting for a heartbeat round or an index at this time.
  var deadline: Instant
  /// For session reads: the index that must be applied first.
  var after: LogIndex?
  /// For stale reads: the maximum acceptable age of the state.
  var maximumAge: TimeAmount?
}

/// The interface of the component that serves one replica of one group. `RaftGroup` implements it;
/// ap replicas are served separately, by `APPlane`.
///
/// The shard passes inputs to the engine, which records the actions that it needs in the
/// `ShardContext` and the `NodeOutputs`. After any input in this protocol except `readDone`, the
/// engine gets a `finishTurn` call before the event loop iteration ends, unless it was removed.
protocol Engine: Sendable {
  /// Handles a client's request. The engine replies once, now or later. A waiting read gets no
  /// reply if its connection closes.
  mutating func request(
    _ request: EngineRequest, caller: Caller, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs)
  /// Handles a message from another replica of the partition. An error is a protocol violation and
  /// closes the connection on which the message arrived.
  mutating func message(
    _ message: PeerMessage, now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) throws(WireError)
  /// Called when a log write that the engine requested is durable.
  mutating func persisted(
    _ completion: LogBatch.Completion.Kind, now: Now, _ context: inout ShardContext,
    _ outputs: inout NodeOutputs)
  /// Called when entries that the engine dispatched have been applied.
  mutating func applied(
    _ result: ApplyResult, now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs)
  /// Called when a read that the engine requested has completed.
  func readDone(_ read: OpenReads.Read, _ found: AppliedRead, _ outputs: inout NodeOutputs)
  /// Called when the time returned by `finishTurn` has passed, and sometimes earlier.
  mutating func tick(now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs)
  /// Ends an event loop iteration in which the engine received input. Returns the time at which
  /// `tick` next has work to do; `tick` may also be called earlier.
  mutating func finishTurn(
    now: Now, _ context: inout ShardContext, _ outputs: inout NodeOutputs
  ) -> Instant
}
