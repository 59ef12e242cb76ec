internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// The event for which a request waits on a group's leader.
enum WaitReason: Int, CaseIterable, Sendable {
  /// The end of a backup's pause.
  case backup
  /// The end of a `LeaderJob` in the write's keyspace.
  case job
  /// The end of the transactions that are committing. Only a backup's steps wait for it.
  case commit
  /// Room in the log. Only saga entries wait for it, because a dropped one is resent after up to
  /// several seconds, and its saga keeps its write intents for that time.
  case logSpace
  /// The proposal of an expiry entry that a job delays. Only reads wait for it.
  case expiry
  /// The release of a transaction's lock.
  case lock
  /// Room in the user's window of `ScanningWrites`.
  case window
  /// The start of the job that executes a call.
  case execution

  /// The places for each `WaitingPlaces.Pool` in one group.
  var limit: WaitingPlaces.Usage {
    switch self {
    case .backup, .job: .init(count: CPLimits.waitingWrites, bytes: CPLimits.waitingBytes)
    case .window, .execution: .init(count: CPLimits.jobCalls, bytes: CPLimits.jobBytes)
    case .commit: .init(count: CPLimits.waitingBackupSteps, bytes: CPLimits.waitingBytes)
    case .logSpace: .init(count: CPLimits.waitingSagaEntries, bytes: CPLimits.waitingSagaBytes)
    case .expiry: .init(count: CPLimits.waitingReads, bytes: CPLimits.waitingBytes)
    case .lock: .init(count: CPLimits.lockWaiters, bytes: CPLimits.lockWaiterBytes)
    }
  }

  /// Whether the requests count as `UncommittedBytes`. The others need further entries to end their
  /// wait, and must not take the room for those.
  var takesLogMemory: Bool {
    self == .backup || self == .job || self == .window || self == .execution
  }

  /// Such a wait can depend on an unavailable partition, so `TwoPhaseLimits.wait` bounds it.
  var isTransaction: Bool { self == .lock || self == .commit }

  /// The error for a request that gets no place or has waited for too long. Clients back off after
  /// it, so they start no attempt whose outcome would be unknown at their deadline.
  func refusal(in group: GroupID, _ status: NodeStatus) -> Failure {
    switch self {
    case .backup: status.overloaded("writes that wait for a backup")
    case .job: status.overloaded("writes that wait for Redis commands")
    case .commit, .lock: Refusals.busy(in: group)
    case .logSpace: Refusals.overloaded(group, status)
    case .expiry: Refusals.notExpired(in: group)
    case .window: status.overloaded("writes that read ranges")
    case .execution: status.overloaded("Redis calls")
    }
  }
}

/// When a request has reached its first leader, and when it must stop waiting.
struct RequestTimes: Sendable {
  let arrival: Instant
  let cutoff: Instant

  init(arrival: Instant, deadline: Instant? = nil) {
    self.arrival = arrival
    guard let deadline, deadline > arrival else {
      cutoff = deadline ?? .distantFuture
      return
    }
    // The refusal must arrive in time, or the client would report an unknown outcome.
    cutoff = deadline.earlier(by: .milliseconds(min(50, (deadline - arrival).milliseconds / 4)))
  }

  /// The end of a wait for locks or votes.
  func endOfWait(from now: Instant) -> Instant { min(now + TwoPhaseLimits.wait, cutoff) }
}

/// A request in `WaitingWrites`.
struct Waiter: Sendable {
  enum Request: Sendable {
    case write(PendingWrite)
    /// A participant's part, which becomes a write once its keys are free.
    case prepare(TwoPhaseMessage)
    /// A read that needs a write. It keeps its charge in the `ReadBudget`.
    case read(PendingRead)
    indirect case call(LeaderJob.Call, Caller)
    /// A part of an atomic read that has met a conflict. It lets the older writers finish first.
    indirect case part(AtomicReadMessage, bytes: Int)

    var write: PendingWrite? { if case .write(let write) = self { write } else { nil } }
    var read: PendingRead? { if case .read(let read) = self { read } else { nil } }
    var run: RunID? { if case .prepare(let message) = self { message.run } else { nil } }
    var takesLocks: Bool { run != nil || write?.kind == .begin }
    var isPartOfRead: Bool { if case .part = self { true } else { false } }
    /// Whether the request reads the state only when its log entry is applied.
    var isEntry: Bool { run != nil || write != nil }
    var isSagaEntry: Bool { write?.kind == .saga }

    var caller: Caller? {
      switch self {
      case .write(let write): write.caller
      case .prepare, .part: nil
      case .read(let read): read.origin.caller
      case .call(_, let caller): caller
      }
    }

    var bytes: Int {
      switch self {
      case .write(let write): write.command.count
      case .prepare(let message): message.encoded.count
      case .read(let read): read.bytes
      case .call(let call, _): call.bytes
      case .part(_, let bytes): bytes
      }
    }

    /// Another worker can have stamped the arrival after this worker has read its clock.
    func times(now: Instant) -> RequestTimes {
      switch self {
      case .write(let write):
        RequestTimes(arrival: min(write.arrival, now), deadline: write.deadline)
      case .prepare(let message):
        RequestTimes(arrival: now.earlier(by: .milliseconds(UInt64(message.ageMilliseconds))))
      case .part(let message, _): RequestTimes(arrival: now.earlier(by: message.age))
      case .read(let read):
        RequestTimes(arrival: now, deadline: read.hasClientDeadline ? read.deadline : nil)
      case .call(let call, _):
        RequestTimes(arrival: min(call.arrival, now), deadline: call.deadline)
      }
    }
  }

  private(set) var request: Request
  let reason: WaitReason
  let caller: Caller?
  let bytes: Int
  let times: RequestTimes
  /// The request fails if it is still waiting at this time.
  let end: Instant

  init(_ request: Request, for reason: WaitReason, now: Instant) {
    self.request = request
    self.reason = reason
    caller = request.caller
    bytes = request.bytes
    times = request.times(now: now)
    end = reason.isTransaction ? times.endOfWait(from: now) : times.cutoff
  }

  var user: UserID { caller?.user ?? .anonymous }

  /// Copies the bytes that would keep a much larger receive buffer alive.
  mutating func detach() {
    if var write = request.write, write.command.isSmallPart {
      write.command = write.command.detached()
      request = .write(write)
    } else if var read = request.read {
      read.command = read.command.detached()
      request = .read(read)
    }
  }
}
