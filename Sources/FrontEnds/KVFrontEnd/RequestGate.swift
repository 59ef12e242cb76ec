internal import KVBase
package import KVClient

/// Limits how many requests of one kind run at once, because each can need much memory. The others
/// wait in order of arrival.
///
/// The gate is open while fewer than `limit` places are taken. A large request can take several
/// places, even if that exceeds the limit, so that small requests cannot starve it.
package final class RequestGate: Sendable {
  private struct Waiter {
    let id: UInt64
    /// The number of places that the waiter gets with its admission.
    let places: Int
    let admit: @Sendable () -> Void
  }

  private struct State {
    var taken = 0
    /// Each port limits its requests, and thus this queue.
    var waiters: [Waiter] = []
    var lastID: UInt64 = 0
  }

  private let name: String
  private let limit: Int
  private let state = Locked(State())

  package init(_ name: String, limit: Int) {
    self.name = name
    self.limit = limit
  }

  /// Returns whether the request may run at once. If so, the caller must call `leave`.
  package func enterIfOpen(places: Int = 1) -> Bool {
    state.withLock { state in
      guard state.taken < limit else { return false }
      state.taken += places
      return true
    }
  }

  /// Calls `retry` when the gate is open and the earlier waiters have had their turn. It reserves
  /// no place, so it suits a gate that only one thread uses.
  package func whenOpen(_ retry: @escaping @Sendable () -> Void) {
    if enterOrQueue(places: 0, admit: retry) == nil { retry() }
  }

  /// Returns the ID of the waiter, or `nil` if the gate is open and the places were taken.
  private func enterOrQueue(places: Int, admit: @escaping @Sendable () -> Void) -> UInt64? {
    state.withLock { state in
      guard state.taken >= limit else {
        state.taken += places
        return nil
      }
      state.lastID += 1
      state.waiters.append(Waiter(id: state.lastID, places: places, admit: admit))
      return state.lastID
    }
  }

  /// Returns when the request may run. Unless this throws, the caller must call `leave`.
  package func enter(within timeout: Duration) async throws(KVError) {
    if enterIfOpen() { return }
    let (admission, admit) = AsyncStream.makeStream(of: Void.self)
    guard let id = enterOrQueue(places: 1, admit: { admit.finish() }) else { return }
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

  /// Returns a request's places, and admits waiters while the gate is open.
  package func leave(places: Int = 1) {
    var next = nextWaiter(afterFreeing: places)
    while let waiter = next {
      waiter.admit()
      next = nextWaiter(afterFreeing: 0)
    }
  }

  private func nextWaiter(afterFreeing places: Int) -> Waiter? {
    state.withLock { state in
      state.taken -= places
      guard state.taken < limit, !state.waiters.isEmpty else { return nil }
      state.taken += state.waiters[0].places
      return state.waiters.removeFirst()
    }
  }
}
