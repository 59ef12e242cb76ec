internal import Dispatch
internal import KVBase

/// Fetches a value from a thread that may be blocked.
///
/// At most one reading is in flight, and concurrent callers share it. Once a reading has timed out,
/// callers get `nil` at once until that reading ends. A blocked thread therefore accumulates
/// neither jobs nor waiting callers.
final class SharedReading<Value: Sendable>: Sendable {
  /// Starts a reading, which calls its argument once. Returns false if no reading was started.
  typealias Start = @Sendable (@escaping @Sendable (Value) -> Void) -> Bool
  private typealias Waiter = CheckedContinuation<Value?, Never>

  private enum Phase {
    case idle
    case reading([Waiter])
    case overdue
  }

  private struct State {
    var phase = Phase.idle
    /// The number of the latest reading.
    var number: UInt64 = 0
  }

  private let state = Locked(State())
  private let timeout: TimeAmount
  private let start: Start

  init(timeout: TimeAmount, start: @escaping Start) {
    self.timeout = timeout
    self.start = start
  }

  /// Returns `nil` if the reading timed out or could not be started.
  func read() async -> Value? {
    await withCheckedContinuation { waiter in
      guard let number = enqueue(waiter) else { return }
      guard start({ self.end(number, with: $0, next: .idle) }) else {
        return end(number, with: nil, next: .idle)
      }
      let deadline = DispatchTime.now() + .milliseconds(Int(timeout.milliseconds))
      DispatchQueue.global().asyncAfter(deadline: deadline) { [weak self] in
        self?.end(number, with: nil, next: .overdue)
      }
    }
  }

  /// Returns the number of a new reading if the caller must start one.
  private func enqueue(_ waiter: Waiter) -> UInt64? {
    state.withLock { state in
      switch state.phase {
      case .idle:
        state.phase = .reading([waiter])
        state.number += 1
        return state.number
      case .reading(let waiters): state.phase = .reading(waiters + [waiter])
      case .overdue: waiter.resume(returning: nil)
      }
      return nil
    }
  }

  private func end(_ number: UInt64, with value: Value?, next: Phase) {
    let waiters: [Waiter] = state.withLock { state in
      guard state.number == number else { return [] }
      switch state.phase {
      // The timer of a reading that has already ended.
      case .idle: return []
      case .reading(let waiters):
        state.phase = next
        return waiters
      case .overdue:
        state.phase = next
        return []
      }
    }
    for waiter in waiters { waiter.resume(returning: value) }
  }
}
