internal import KVBase

/// A unit of work for the event loop.
enum LoopItem: Sendable {
  case job(UnownedJob)
  case post(@Sendable () -> Void)
}

/// The queue of work that other threads submit to an event loop.
struct LoopInbox: Sendable {
  var items: [LoopItem] = []
  /// Number of closures in `items`, bounded by `LoopLimits.loopPosts`. Jobs are not bounded,
  /// because an executor cannot reject a job; there are only as many jobs as tasks.
  var posts = 0
  /// Whether the loop has been woken but has not checked the inbox yet.
  var wakeSent = false
  var stopRequested = false
  /// Whether the loop has stopped checking the inbox.
  var closed = false
}

extension EventLoop {
  /// Runs an actor's job on the loop's thread. If called on that thread, the job runs in the
  /// current iteration, within the limit of `LoopLimits.jobRoundsPerTurn`.
  package func enqueue(_ job: consuming ExecutorJob) {
    let unowned = UnownedJob(job)
    if isCurrent {
      items.append(.job(unowned))
      return
    }
    inbox.withLock { box in
      // A task that is still pending when its loop ends never resumes.
      guard !box.closed else { return }
      box.items.append(.job(unowned))
      wakeUp(&box)
    }
  }

  /// Schedules `body` on the loop's thread. May be called from any thread, and the closures of one
  /// thread run in the order in which they were posted. On the loop's thread, it always returns
  /// true and `body` normally runs in the current iteration. On other threads, it returns false and
  /// does nothing if the loop has ended or `LoopLimits.loopPosts` closures are already in the
  /// inbox.
  package func post(_ body: @escaping @Sendable () -> Void) -> Bool {
    if isCurrent {
      items.append(.post(body))
      return true
    }
    return postAfterPoll(body)
  }

  /// Like `post` from another thread. If a posted closure calls this, the loop polls its sockets
  /// before it runs `body`.
  func postAfterPoll(_ body: @escaping @Sendable () -> Void) -> Bool {
    inbox.withLock { box in
      guard !box.closed, box.posts < LoopLimits.loopPosts else { return false }
      box.posts += 1
      box.items.append(.post(body))
      wakeUp(&box)
      return true
    }
  }

  /// Returns the result of `body` on the loop's thread, or `nil` if it could not be posted.
  package func result<Value: Sendable>(of body: @escaping @Sendable () -> Value) async -> Value? {
    await withCheckedContinuation { (result: CheckedContinuation<Value?, Never>) in
      if !post({ result.resume(returning: body()) }) { result.resume(returning: nil) }
    }
  }

  package func isIsolatingCurrentContext() -> Bool? { isCurrent }

  package func checkIsolated() { checkCurrent() }
}
