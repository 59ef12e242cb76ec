internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVWire

/// A Redis call that has no reply yet.
struct OpenCall: Sendable {
  let request: RedisRequest
  let caller: Caller
}

/// The calls of a group from their arrival until their replies.
///
/// A call is *waiting* until a job has executed it. Its result then waits in a `Batch` until the
/// job's entry is applied. The results of a job without an entry wait until a heartbeat round has
/// confirmed the leadership, and until all entries whose effects the job saw are applied.
struct RedisCalls: Sendable {
  private struct Identity: Hashable {
    let client: ClientID
    let sequence: UInt64

    init(_ stamp: SessionStamp) { (client, sequence) = (stamp.client, stamp.sequence) }
  }

  struct Batch: Sendable {
    var results: [(caller: Caller, stamp: SessionStamp, result: CommandResult)] = []
    var index: LogIndex
    var entry: RedisEntry?
    var ticket: ReadTicket?
    var bytes = 0
  }

  private var waiting: [OpenCall] = []
  private var batches: [Batch] = []
  /// The stamps of all these calls. The session table knows only those that are applied.
  private var stamps: Set<Identity> = []
  /// The size of the waiting and running calls.
  private(set) var bytes = 0

  var hasWaiting: Bool { !waiting.isEmpty }
  var isEmpty: Bool { waiting.isEmpty && batches.isEmpty }
  /// The index of the last entry that is not applied, or 0.
  var lastIndex: LogIndex { batches.last?.index ?? .zero }

  var hasRoomForBatch: Bool {
    batches.count < CPLimits.redisBatches
      && batches.count { $0.entry != nil } < CPLimits.redisEntries
      && batches.reduce(0) { $0 + $1.bytes } < CPLimits.redisBytes
  }

  func unapplied(of keyspace: KeyspaceID) -> [RedisEntry] {
    batches.compactMap { $0.entry?.keyspace == keyspace ? $0.entry : nil }
  }

  /// Returns false if the queue is full, or if another attempt of the call is in progress.
  mutating func add(_ open: OpenCall) -> Bool {
    let stamp = open.request.call.stamp
    guard waiting.count < CPLimits.redisCalls, bytes < CPLimits.redisBytes,
      stamp.client == .none || stamps.insert(Identity(stamp)).inserted
        || CPEngineFault.redisAttemptsOverlap.isPlanted
    else { return false }
    waiting.append(open)
    bytes += open.request.call.bytes
    return true
  }

  /// Removes the waiting calls of the oldest call's database, and fails those that are too late.
  mutating func takeNext(now: Instant, _ outputs: inout NodeOutputs) -> [OpenCall] {
    var (next, all) = ([OpenCall](), [OpenCall]())
    swap(&all, &waiting)
    for open in all {
      if open.request.deadline <= now {
        fail(open, Refusals.redisCallExpired, &outputs)
      } else if next.first?.request.call.keyspace ?? open.request.call.keyspace
        == open.request.call.keyspace
      {
        next.append(open)
      } else {
        waiting.append(open)
      }
    }
    return next
  }

  /// Returns calls that a job has not executed. Those of other databases go first.
  mutating func putBack(_ calls: ArraySlice<OpenCall>) {
    guard let keyspace = calls.first?.request.call.keyspace else { return }
    let own = waiting.filter { $0.request.call.keyspace == keyspace }
    waiting.removeAll { $0.request.call.keyspace == keyspace }
    waiting += calls + own
  }

  /// Fails a call that `takeNext` has returned and that has had no effect.
  mutating func fail(_ open: OpenCall, _ failure: Failure, _ outputs: inout NodeOutputs) {
    bytes -= open.request.call.bytes
    stamps.remove(Identity(open.request.call.stamp))
    outputs.fail(open.caller, failure)
  }

  mutating func add(_ result: CommandResult, of open: OpenCall, to batch: inout Batch) {
    bytes -= open.request.call.bytes
    batch.results.append((open.caller, open.request.call.stamp, result))
    if case .redis(let result) = result { batch.bytes += result.replies.count }
  }

  mutating func append(_ batch: consuming Batch) { batches.append(batch) }

  mutating func confirmed(through ticket: ReadTicket) {
    for at in batches.indices where batches[at].ticket.map({ $0 <= ticket }) == true {
      batches[at].ticket = nil
    }
  }

  /// Sends the results that wait for nothing.
  mutating func reply(on replica: borrowing RaftReplica, _ outputs: inout NodeOutputs) {
    let applied = replica.appliedIndex
    for batch in batches where batch.ticket == nil && batch.index <= applied {
      var receipt = replica.receipt(forCommitOf: batch.entry == nil ? applied : batch.index)
      if batch.entry == nil { receipt.served = .readIndex }
      for (caller, stamp, result) in batch.results {
        if stamp.client != .none { stamps.remove(Identity(stamp)) }
        outputs.reply(caller, .applied(result, receipt))
      }
    }
    batches.removeAll { $0.ticket == nil && $0.index <= applied }
  }

  /// Fails all calls. Only a recorded result can still take effect.
  func failAll(unknown: Failure, notStarted: Failure, _ outputs: inout NodeOutputs) {
    for open in waiting { outputs.fail(open.caller, notStarted) }
    for (caller, _, result) in batches.flatMap(\.results) {
      let isRecorded = if case .redis(let result) = result { result.isRecorded } else { false }
      outputs.fail(caller, isRecorded ? unknown : notStarted)
    }
  }
}
