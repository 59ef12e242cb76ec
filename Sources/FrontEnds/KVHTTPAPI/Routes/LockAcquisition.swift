internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCoordination
internal import KVLoop

/// Drives a `LockContender` until it holds its lock, and then leaves the lease to the HTTP caller.
/// `Client.withLock` cannot do that, because it always releases the lock.
enum LockAcquisition {
  typealias Held = (token: UInt64, remaining: TimeAmount)

  private enum Event {
    case completed(CallID, Outcome)
    case timer
    case cancelled
  }

  /// If the task is cancelled, the contender leaves the queue. That takes another call, so the
  /// contender runs in a task that is never cancelled.
  static func run(_ plan: LockPlan, client: Client) async throws -> Held {
    let (events, sink) = AsyncStream.makeStream(of: Event.self)
    let task = Task { await drive(plan, client, events, sink) }
    let result = await withTaskCancellationHandler {
      await task.value
    } onCancel: {
      sink.yield(.cancelled)
    }
    return try result.get()
  }

  private static func drive(
    _ plan: LockPlan, _ client: Client, _ events: AsyncStream<Event>,
    _ sink: AsyncStream<Event>.Continuation
  ) async -> Result<Held, KVError> {
    await withDiscardingTaskGroup { group in
      var contender = LockContender(plan, now: SystemClock.instant())
      var calls = CoordinationCalls()
      var timer: Task<Void, any Error>?
      defer {
        timer?.cancel()
        group.cancelAll()
      }
      sink.yield(.timer)
      for await event in events {
        let now = SystemClock.instant()
        switch event {
        case .completed(let id, let outcome): contender.completed(id, outcome, now: now)
        case .cancelled: contender.release()
        case .timer: break
        }
        contender.advance(now: now, into: &calls)
        switch contender.status {
        case .held(let token, let until): return .success((token, max(until, now) - now))
        case .ended(nil) where contender.mayHaveLeftKey: return .failure(abandonment)
        case .ended(let error): return .failure(error.map { KVError($0) } ?? cancellation)
        case .waiting, .releasing: break
        }
        for call in calls.take() {
          group.addTask {
            sink.yield(.completed(call.id, await client.perform(call.operation, call.options)))
          }
        }
        timer?.cancel()
        timer = contender.nextDeadline.map { deadline in
          Task {
            try await Task.sleep(for: .milliseconds((max(deadline, now) - now).milliseconds + 1))
            sink.yield(.timer)
          }
        }
      }
      return .failure(cancellation)
    }
  }

  private static let cancellation = KVError(.rejected, .cancelled, "the request was cancelled")
  private static let abandonment = KVError(
    .unknown, .unavailable,
    "the wait was interrupted, and its entry may block the lock until its time to live ends")
}
