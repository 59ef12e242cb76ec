internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// The parts that all ap replicas of a worker share.
struct APSharedState: Sendable {
  let limits: ReplicaLimits
  var clocks: NodeClocks
  var clockRounds: ClockRounds
  var queries: StateQueries
  /// Summed over all local replicas.
  var usage = ResourceUsage()
  var inFlight: UpdatesInFlight
  var scrub = ScrubReservation()
  /// The records that the scrubs of this worker have compared since the node started.
  var scrubbedRecords: UInt64 = 0
  var hintTurns: HintTurns = HintTurns()
  var mailbox = LocalMailbox()
  var fragments = MessageFragments()
  var keyspaces = APKeyspaces()
  var holders = HolderMarks()
  /// The worker sends these in each event loop iteration.
  var holderMessages: [(body: HolderMessage.Body, to: NodeID)] = []

  init(
    clocks: NodeClocks, limits: ReplicaLimits, workers: WorkerLayout = WorkerLayout(),
    random: inout SeededRandom
  ) {
    self.limits = limits
    self.clocks = clocks
    queries = StateQueries(&random)
    clockRounds = ClockRounds(&random, worker: workers.index)
    inFlight = UpdatesInFlight(limit: workers.share(of: limits.outstandingUpdateBytes))
    fragments.size = limits.fragmentBytes
    fragments.bytesPerMillisecond = workers.share(of: fragments.bytesPerMillisecond)
  }

  /// The time of the current input. See `NodeClocks.now`.
  var now: Now { clocks.now }

  /// Whether there is capacity for the queries of one more client request. Each key of a multi-get
  /// needs one query, and each undelivered local message may need one too.
  var hasRoomForReads: Bool { spareQueries >= 0 }

  private var spareQueries: Int {
    NodeLimits.clientQueries - Limits.multiGetKeys
      - (queries.count + usage.unrequestedKeys.value + mailbox.messageCount)
  }

  /// An authenticated user must also stay within the share that `UserShares` describes.
  func hasRoomForReads(of user: UserID) -> Bool {
    queries.users[user] + usage.unrequestedKeysByUser[user] <= spareQueries
  }

  mutating func send(_ body: HolderMessage.Body, to node: NodeID) {
    holderMessages.append((body, node))
  }

  /// Asks the holders for their marks, unless it has just done so.
  mutating func queryHolders() {
    for node in holders.takeDue(now: now.instant) { send(.query(clock: clocks.read()), to: node) }
  }

  mutating func reply(to requester: Requester, with reply: Reply, into outputs: inout NodeOutputs) {
    switch requester {
    case .client(let caller): outputs.reply(caller, reply)
    case .sagaStep(let step): mailbox.post(reply, toSagaStep: step)
    case .holder(let version): confirm(version, if: reply)
    }
  }

  /// The match copies the reply. If it were inlined, the compiler would do so for every requester.
  @inline(never) private mutating func confirm(_ version: Version, if reply: Reply) {
    if case .stored = reply { send(.delivered(version, .stored), to: version.replica.node) }
  }

  mutating func fail(
    _ requester: Requester, with failure: Failure, into outputs: inout NodeOutputs
  ) {
    reply(to: requester, with: .failed(failure), into: &outputs)
  }

  /// Describes the resource counters that are not zero, or is `nil` if all are zero. When no
  /// operation is in progress, a nonzero counter is a leak that would permanently lower a limit.
  var leakedResources: String? {
    let unacknowledged = inFlight.byNode.reduce(0) { $0 + $1.bytes }
    let counters = usage.counters + [("bytes of unacknowledged updates", unacknowledged)]
    let left = counters.filter { $0.value != 0 }
    return left.isEmpty ? nil : left.map { "\($0.name): \($0.value)" }.joined(separator: ", ")
  }
}
