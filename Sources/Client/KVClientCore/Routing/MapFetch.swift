internal import KVBase
internal import KVWire

/// Tracks the client's internal fetch of the cluster map and the calls that wait for it. At most
/// one fetch runs at a time, and a fetch is sent no sooner than `interval` after the last
/// successful one. The map is fetched when a call needs it, a response suggests that it has
/// changed, or a call's retry rounds keep failing.
struct MapFetch: Sendable {
  private let interval: TimeAmount
  private var running: CallRef?
  private var earliestNext: Instant = .zero
  private var waiting: [CallRef] = []

  init(interval: TimeAmount) { self.interval = interval }

  /// Starts a fetch unless one is already in progress.
  mutating func start(_ calls: inout CallTable, _ now: Instant, checksSloppy: Bool = false) {
    if let running, calls.isLive(running) { return }
    let fetch = calls.insert(Call(work: .map, began: now, checksSloppy: checksSloppy))
    running = fetch
    if now < earliestNext { calls.wait(fetch.slot, .backingOff, until: earliestNext) }
  }

  /// The last error that a node returned to the fetch in progress, if any.
  func refusal(in calls: CallTable) -> Failure? {
    running.flatMap { calls.isLive($0) ? calls[$0.slot].lastFailure : nil }
  }

  /// Called when `call` has received a cluster map. If `call` is the fetch in progress, ends the
  /// fetch and delays the next one by `interval`.
  mutating func arrived(by call: CallRef, _ now: Instant) {
    guard running == call else { return }
    earliestNext = now + interval
    running = nil
  }

  mutating func abandon(_ calls: inout CallTable) {
    if let fetch = running.take(), calls.isLive(fetch) { calls.remove(fetch.slot) }
  }

  /// Adds `call` to the calls that resume when a cluster map arrives.
  mutating func wait(_ call: CallRef) { waiting.append(call) }

  /// Removes and returns all waiting calls.
  mutating func releaseWaiting() -> [CallRef] {
    defer { waiting = [] }
    return waiting
  }
}
