internal import KVBase

/// One timer for each cp replica, which schedules the replica's next tick. Rearming only
/// ever moves a timer earlier, because a timer that fires too early costs little.
struct GroupTimers: Sendable {
  private var due = DeadlineHeap()
  /// The time at which each replica's timer fires, by index in the replica table.
  private var armed: [Instant] = []

  mutating func add(_ slot: Int) {
    while armed.count <= slot { armed.append(.distantFuture) }
  }

  mutating func rearm(_ slot: Int, _ time: Instant) {
    guard time < armed[slot] else { return }
    armed[slot] = time
    due.set(Int32(slot), due: time)
  }

  mutating func remove(_ slot: Int) {
    due.remove(Int32(slot))
    armed[slot] = .distantFuture
  }

  /// Disarms the next expired timer and returns its replica's table index; `nil` if none has
  /// expired.
  mutating func popDue(_ now: Instant) -> Int? {
    guard let slot = due.popDue(now) else { return nil }
    armed[Int(slot)] = .distantFuture
    return Int(slot)
  }
}
