internal import Dispatch
internal import KVBase

/// Passes work from the event loop to a thread that may block. Elements appended while that thread
/// is busy are taken as one batch, which implements group commit.
final class BlockingQueue<Element: Sendable>: Sendable {
  private struct State {
    var elements: [Element] = []
    var isWaiting = false
    var isClosed = false
  }

  private let state = Locked(State())
  private let wakeUp = DispatchSemaphore(value: 0)

  /// Appends an element, or drops it and returns false if `limit` elements are already queued.
  /// Without a limit, the caller is responsible for bounding the queue.
  @discardableResult func append(_ element: Element, limit: Int = .max) -> Bool {
    let (isQueued, mustWake) = state.withLock { state in
      guard state.elements.count < limit else { return (false, false) }
      state.elements.append(element)
      defer { state.isWaiting = false }
      return (true, state.isWaiting)
    }
    if mustWake { wakeUp.signal() }
    return isQueued
  }

  func close() {
    let mustWake = state.withLock { state in
      state.isClosed = true
      defer { state.isWaiting = false }
      return state.isWaiting
    }
    if mustWake { wakeUp.signal() }
  }

  /// Blocks until the queue is not empty, then removes and returns all elements. Returns `nil` once
  /// the queue is closed and empty.
  func takeAll() -> [Element]? {
    while true {
      let (taken, isClosed) = state.withLock { state -> ([Element], Bool) in
        var taken: [Element] = []
        swap(&taken, &state.elements)
        state.isWaiting = taken.isEmpty && !state.isClosed
        return (taken, state.isClosed)
      }
      if !taken.isEmpty { return taken }
      if isClosed { return nil }
      wakeUp.wait()
    }
  }
}
