internal import KVBase

/// Tracks the client's internal fetch of the cluster map and the calls that wait for it. At most
/// one fetch runs at a time, and a fetch is sent no sooner than `interval` after the last
/// successful one.
struct MapFetch: Sendable {
  private let interval: TimeAmount
  private(set) var running: CallRef?
  private var earliestNext: Instant = .zero
  private var waiting: [CallRef] = []

  init(interval: TimeAmount) { self.interval = interval }

  func isRunning(_ calls: CallTable) -> Bool { running.map { calls.isLive($0) } ?? false }

  func isFetch(_ call: CallRef) -> Bool { running == call }

  /// Registers `call` as the fetch in progress. Returns the earliest time at which it may be sent.
  mutating func begin(_ call: CallRef) -> Instant {
    running = call
    return earliestNext
  }

  /// Called when `call` has received a cluster map. If `call` is the fetch in progress, ends the
  /// fetch and delays the next one by `interval`.
  mutating func arrived(by call: CallRef, _ now: Instant) {
    guard running == call else { return }
    earliestNext = now + interval
    running = nil
  }

  /// Abandons the fetch in progress and returns its call, if there is one.
  mutating func abandon() -> CallRef? {
    defer { running = nil }
    return running
  }

  /// Adds `call` to the calls that resume when a cluster map arrives.
  mutating func wait(_ call: CallRef) { waiting.append(call) }

  /// Removes and returns all waiting calls.
  mutating func releaseWaiting() -> [CallRef] {
    defer { waiting = [] }
    return waiting
  }
}
