internal import Foundation

/// Checks a condition repeatedly, until it holds or a limit is reached.
package struct Polling: Sendable {
  private enum Limit {
    case time(Duration)
    case pauses(Int)
  }

  private let limit: Limit
  private let pause: Duration

  /// Gives up after `limit`, including the time that the checks take.
  package init(for limit: Duration, every pause: Duration) {
    self.limit = .time(limit)
    self.pause = pause
  }

  /// Gives up after a number of pauses, so that a busy machine gets more time.
  package init(times: Int, every pause: Duration) {
    limit = .pauses(times)
    self.pause = pause
  }

  /// Blocks the thread. Returns whether the condition held in time.
  package func block(until isTrue: () throws -> Bool) rethrows -> Bool {
    let start = ContinuousClock.now
    var pauses = 0
    while try !isTrue() {
      if isOver(since: start, pauses: pauses) { return false }
      Thread.sleep(forTimeInterval: pause / .seconds(1))
      pauses += 1
    }
    return true
  }

  /// Leaves the thread to other tasks. Returns whether the condition held in time, and throws if
  /// the task is cancelled.
  package func suspend(until isTrue: () async -> Bool) async throws -> Bool {
    let start = ContinuousClock.now
    var pauses = 0
    while await !isTrue() {
      if isOver(since: start, pauses: pauses) { return false }
      try await Task.sleep(for: pause)
      pauses += 1
    }
    return true
  }

  private func isOver(since start: ContinuousClock.Instant, pauses: Int) -> Bool {
    switch limit {
    case .time(let longest): ContinuousClock.now - start >= longest
    case .pauses(let most): pauses >= most
    }
  }
}
