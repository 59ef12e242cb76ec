internal import KVBase
internal import KVClient
internal import KVCoordination
internal import KVLoop

/// Drives a `LockContender` until it holds its lock or its wait ends, and then leaves the lease to
/// the HTTP caller. `Client.withLock` cannot do that, because it always releases the lock.
struct LockAcquisition: Sendable {
  /// A lease in the lock's queue. Its number is the fencing token once the lock is held.
  struct Place {
    let number: UInt64
    let remaining: TimeAmount
    let isHeld: Bool
  }

  private var contender: LockContender
  /// If set, the wait ends at this time without leaving the queue.
  private let end: Instant?
  /// Whether the caller already has the ticket, so that the place outlasts a cancellation.
  private let isResumed: Bool
  private var hasQueued = false

  init(_ contender: LockContender, keepsPlaceUntil end: Instant?) {
    self.contender = contender
    self.end = end
    isResumed = contender.place != nil
  }

  /// If the task is cancelled, a new contender leaves the queue, which takes another call.
  func run(_ client: Client) async throws -> Place {
    let runner = MachineRunner(client)
    defer { runner.stop() }
    var state = self
    // A resumed contender knows only after one read whether it holds the lock.
    var hasOutcome = false
    var isLeaving = false
    while true {
      let now = SystemClock.instant()
      if runner.deliver(to: &state.contender, now: now) { hasOutcome = true }
      if Task.isCancelled, !isLeaving {
        guard !isResumed else { throw Self.cancellation }
        state.contender.release()
        isLeaving = true
      }
      runner.advance(&state.contender, now: now)
      if let result = state.result(at: now, mayEnd: hasOutcome) { return try result.get() }
      let deadlines = [state.contender.nextDeadline, end.flatMap { $0 > now ? $0 : nil }]
      runner.start(wakingAt: deadlines, now: now)
      await runner.wait()
    }
  }

  private mutating func result(at now: Instant, mayEnd: Bool) -> Result<Place, KVError>? {
    switch contender.status {
    case .held(let token, let until):
      return .success(Place(number: token, remaining: max(until, now) - now, isHeld: true))
    case .ended(nil) where contender.mayHaveLeftKey: return .failure(Self.abandonment)
    case .ended(let error): return .failure(error.map { KVError($0) } ?? Self.cancellation)
    case .releasing: return nil
    case .waiting:
      guard let end else { return nil }
      // A contender that has lost its place would queue again under another number.
      guard let (number, until) = contender.place else {
        return hasQueued ? .failure(Self.loss) : nil
      }
      hasQueued = true
      guard mayEnd, now >= end else { return nil }
      return .success(Place(number: number, remaining: max(until, now) - now, isHeld: false))
    }
  }

  private static let loss = KVError(
    .rejected, .notFound, "the place in the queue has expired or was revoked; queue again")
  private static let cancellation = KVError(.rejected, .cancelled, "the request was cancelled")
  private static let abandonment = KVError(
    .unknown, .unavailable,
    "the wait was interrupted, and its entry may block the lock until its time to live ends")
}
