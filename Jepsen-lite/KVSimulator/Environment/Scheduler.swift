/// The simulated time, in nanoseconds, and the queue of future events. This is a run's only source
/// of time.
struct Scheduler {
  private(set) var time: UInt64 = 0
  private var queue = EventQueue<SimulationEvent>()

  mutating func schedule(_ event: SimulationEvent, at time: UInt64) {
    queue.schedule(event, at: time)
  }

  /// Removes the next event that is due by `end` and advances the time to it. Returns `nil` if no
  /// event is due.
  mutating func next(until end: UInt64) -> SimulationEvent? {
    guard let next = queue.nextTime, next <= end, let (due, event) = queue.popFirst() else {
      return nil
    }
    time = due
    return event
  }

  /// Advances the time to `end`. No event may be due before then.
  mutating func advance(to end: UInt64) { time = max(time, end) }
}
