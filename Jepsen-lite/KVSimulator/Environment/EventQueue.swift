/// A priority queue of timed events. It is a binary heap ordered by time and then by insertion
/// order, so the order of events is deterministic.
package struct EventQueue<Event> {
  private struct Node {
    var time: UInt64
    var sequence: UInt64
    var slot: Int
  }

  private var heap: [Node] = []
  /// Event payloads, stored outside the heap so that sifting does not move them.
  private var slots: [Event?] = []
  private var freeSlots: [Int] = []
  private var nextSequence: UInt64 = 0

  package init() {}

  package var isEmpty: Bool { heap.isEmpty }
  package var count: Int { heap.count }
  /// Time of the earliest event, in nanoseconds.
  package var nextTime: UInt64? { heap.first?.time }

  /// Schedules `event` for `time`, after any events already scheduled for that time.
  package mutating func schedule(_ event: Event, at time: UInt64) {
    let slot: Int
    if let free = freeSlots.popLast() {
      slot = free
      slots[free] = event
    } else {
      slot = slots.count
      slots.append(event)
    }
    heap.append(Node(time: time, sequence: nextSequence, slot: slot))
    nextSequence += 1
    siftUp(heap.count - 1)
  }

  /// Removes and returns the earliest event.
  package mutating func popFirst() -> (time: UInt64, event: Event)? {
    guard let first = heap.first, let last = heap.popLast() else { return nil }
    if !heap.isEmpty {
      heap[0] = last
      siftDown(0)
    }
    guard let event = slots[first.slot].take() else {
      preconditionFailure(
        "corrupt event queue: slot \(first.slot) of \(slots.count) is scheduled but holds no event")
    }
    freeSlots.append(first.slot)
    return (first.time, event)
  }

  private static func isBefore(_ a: Node, _ b: Node) -> Bool {
    a.time != b.time ? a.time < b.time : a.sequence < b.sequence
  }

  private mutating func siftUp(_ start: Int) {
    var at = start
    let moving = heap[at]
    while at > 0 {
      let parent = (at - 1) / 2
      guard Self.isBefore(moving, heap[parent]) else { break }
      heap[at] = heap[parent]
      at = parent
    }
    heap[at] = moving
  }

  private mutating func siftDown(_ start: Int) {
    var at = start
    let moving = heap[at]
    while true {
      var child = 2 * at + 1
      guard child < heap.count else { break }
      if child + 1 < heap.count && Self.isBefore(heap[child + 1], heap[child]) { child += 1 }
      guard Self.isBefore(heap[child], moving) else { break }
      heap[at] = heap[child]
      at = child
    }
    heap[at] = moving
  }
}
