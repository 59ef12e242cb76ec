internal import KVBase
package import KVClient

/// Limits how many requests of one kind run at once, because each can need much memory. The others
/// wait in order of arrival.
package final class RequestGate: Sendable {
  private struct State {
    var running = 0
    /// Each port limits its requests, and thus this queue.
    var waiters: [(id: UInt64, admit: AsyncStream<Void>.Continuation)] = []
    var lastID: UInt64 = 0
  }

  private let name: String
  private let limit: Int
  private let state = Locked(State())

  package init(_ name: String, limit: Int) { (self.name, self.limit) = (name, limit) }

  /// Returns whether the request may run at once. If so, the caller must call `leave`.
  package func enterIfOpen() -> Bool {
    state.withLock { state in
      guard state.running < limit else { return false }
      state.running += 1
      return true
    }
  }

  /// Returns when the request may run. Unless this throws, the caller must call `leave`.
  package func enter(within timeout: Duration) async throws(KVError) {
    let queued = state.withLock { state -> (UInt64, AsyncStream<Void>)? in
      guard state.running == limit else {
        state.running += 1
        return nil
      }
      let (admission, admit) = AsyncStream.makeStream(of: Void.self)
      state.lastID += 1
      state.waiters.append((state.lastID, admit))
      return (state.lastID, admission)
    }
    guard let (id, admission) = queued else { return }
    // The wait ends with the admission, the timeout or the cancellation of the task.
    await withTaskGroup(of: Void.self) { group in
      group.addTask { for await _ in admission {} }
      group.addTask { try? await Task.sleep(for: timeout) }
      await group.next()
      group.cancelAll()
    }
    let isAdmitted = state.withLock { state in
      guard let at = state.waiters.firstIndex(where: { $0.id >= id }), state.waiters[at].id == id
      else { return true }
      state.waiters.remove(at: at)
      return false
    }
    guard !isAdmitted else { return }
    throw KVError(
      .rejected, .unavailable, "overloaded: too many \(name) are running (\(limit)); retry later")
  }

  /// Passes the request's place to the first waiter, if there is one.
  package func leave() {
    let next = state.withLock { state in
      guard state.waiters.isEmpty else { return Optional(state.waiters.removeFirst().admit) }
      state.running -= 1
      return nil
    }
    next?.finish()
  }
}
