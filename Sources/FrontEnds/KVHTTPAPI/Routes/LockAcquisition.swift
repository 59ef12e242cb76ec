internal import KVBase
internal import KVClient
internal import KVClientCore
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

  private enum Event {
    case completed(CallID, Outcome)
    case timer
    case cancelled
  }

  private var contender: LockContender
  /// If set, the wait ends at this time without leaving the queue.
  private let end: Instant?
  /// Whether the caller already has the ticket, so that the place outlasts a cancellation.
  private let isResumed: Bool
  private var hasQueued = false

  init(_ contender: LockContender, keepsPlaceUntil end: Instant?) {
    (self.contender, self.end, isResumed) = (contender, end, contender.place != nil)
  }

  /// If the task is cancelled, a new contender leaves the queue. That takes another call, so the
  /// contender runs in a task that is never cancelled.
  func run(_ client: Client) async throws -> Place {
    let (events, sink) = AsyncStream.makeStream(of: Event.self)
    let task = Task {
      var running = self
      return await running.drive(client, events, sink)
    }
    let result = await withTaskCancellationHandler {
      await task.value
    } onCancel: {
      sink.yield(.cancelled)
    }
    return try result.get()
  }

  private mutating func drive(
    _ client: Client, _ events: AsyncStream<Event>, _ sink: AsyncStream<Event>.Continuation
  ) async -> Result<Place, KVError> {
    await withDiscardingTaskGroup { group in
      var calls = CoordinationCalls()
      var timer: Task<Void, any Error>?
      // A resumed contender knows only after one read whether it holds the lock.
      var hasOutcome = false
      defer {
        timer?.cancel()
        group.cancelAll()
      }
      sink.yield(.timer)
      for await event in events {
        let now = SystemClock.instant()
        switch event {
        case .completed(let id, let outcome):
          hasOutcome = true
          contender.completed(id, outcome, now: now)
        case .cancelled where isResumed: return .failure(Self.cancellation)
        case .cancelled: contender.release()
        case .timer: break
        }
        contender.advance(now: now, into: &calls)
        if let result = result(at: now, mayEnd: hasOutcome) { return result }
        for call in calls.take() {
          group.addTask {
            sink.yield(.completed(call.id, await client.perform(call.operation, call.options)))
          }
        }
        timer?.cancel()
        let deadlines = [contender.nextDeadline, end.flatMap { $0 > now ? $0 : nil }]
        timer = deadlines.compactMap { $0 }.min().map { deadline in
          Task {
            try await Task.sleep(for: .milliseconds((max(deadline, now) - now).milliseconds + 1))
            sink.yield(.timer)
          }
        }
      }
      return .failure(Self.cancellation)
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
