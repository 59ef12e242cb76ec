/// A timer entry: the time at which the proxy must try again to forward delayed bytes or a delayed
/// datagram.
struct Alarm {
  var time: UInt64
  /// `nil` if the alarm is for a delayed datagram.
  var connection: ConnectionID?
  var isForward: Bool
}

/// A binary min-heap of alarms, ordered by time.
struct AlarmQueue {
  private var heap: [Alarm] = []
  /// The time for which the poller's timer is set, or `UInt64.max` if it counts as unset.
  private var armed = UInt64.max

  mutating func insert(_ alarm: Alarm) {
    heap.append(alarm)
    var at = heap.count - 1
    while at > 0, heap[at].time < heap[(at - 1) / 2].time {
      heap.swapAt(at, (at - 1) / 2)
      at = (at - 1) / 2
    }
  }

  mutating func popFirst(dueAt now: UInt64) -> Alarm? {
    guard let first = heap.first, first.time <= now else { return nil }
    heap.swapAt(0, heap.count - 1)
    heap.removeLast()
    var at = 0
    while true {
      var least = at
      for child in [2 * at + 1, 2 * at + 2] where child < heap.count {
        if heap[child].time < heap[least].time { least = child }
      }
      if least == at { break }
      heap.swapAt(at, least)
      at = least
    }
    // The poller's timer was set for the removed alarm. Mark it as unset, so that `newFirst()` sets
    // it for the next alarm.
    armed = .max
    return first
  }

  /// Returns the time of the earliest alarm, to which the caller must set the poller's timer.
  /// Returns `nil` if there is no alarm or the timer is already set to that time.
  mutating func newFirst() -> UInt64? {
    guard let first = heap.first, first.time != armed else { return nil }
    armed = first.time
    return first.time
  }
}
