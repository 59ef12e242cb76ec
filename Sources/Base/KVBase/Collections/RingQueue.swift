/// A bounded first-in, first-out queue. The storage doubles as needed, and only `removeAll` frees
/// it. A removed element is released immediately.
@frozen
@usableFromInline
package struct RingQueue<Element> {
  @usableFromInline var slots: [Element?]
  @usableFromInline var head: Int
  @usableFromInline package var count: Int
  @usableFromInline package let limit: Int

  /// Creates an empty queue that holds at most `limit` elements.
  @inlinable
  package init(limit: Int) {
    precondition(limit > 0, "the queue limit must be positive, but is \(limit)")
    slots = []
    head = 0
    count = 0
    self.limit = limit
  }

  @inlinable package var isEmpty: Bool { count == 0 }
  @inlinable package var isFull: Bool { count >= limit }
  @inlinable package var first: Element? { count == 0 ? nil : slots[head] }
  @inlinable package var last: Element? {
    count == 0 ? nil : slots[(head + count - 1) & (slots.count - 1)]
  }

  /// The element at `position` from the front.
  @inlinable
  package subscript(position: Int) -> Element {
    get {
      precondition(position >= 0 && position < count, "the index is outside the queue")
      return slots[(head + position) & (slots.count - 1)].unsafelyUnwrappedInRange
    }
    set {
      precondition(position >= 0 && position < count, "the index is outside the queue")
      slots[(head + position) & (slots.count - 1)] = newValue
    }
  }

  /// Appends `element` at the back. Returns false and changes nothing if the queue is full.
  @inlinable
  @discardableResult
  package mutating func append(_ element: Element) -> Bool {
    guard count < limit else { return false }
    if count == slots.count { grow() }
    slots[(head + count) & (slots.count - 1)] = element
    count += 1
    return true
  }

  /// Removes and returns the front element.
  @inlinable
  package mutating func popFirst() -> Element? {
    guard count > 0 else { return nil }
    let element = slots[head].take()
    head = (head + 1) & (slots.count - 1)
    count -= 1
    return element
  }

  /// Removes and returns the back element.
  @inlinable
  package mutating func popLast() -> Element? {
    guard count > 0 else { return nil }
    let at = (head + count - 1) & (slots.count - 1)
    let element = slots[at].take()
    count -= 1
    return element
  }

  @inlinable
  package mutating func removeAll() {
    slots = []
    head = 0
    count = 0
  }

  @inlinable @inline(never)
  mutating func grow() {
    var wider: [Element?] = []
    wider.reserveCapacity(max(8, slots.count * 2))
    for i in 0..<count { wider.append(slots[(head + i) & (slots.count - 1)]) }
    while wider.count < max(8, slots.count * 2) { wider.append(nil) }
    slots = wider
    head = 0
  }
}

extension RingQueue: Sendable where Element: Sendable {}

extension Optional {
  /// Unwraps a queue slot. Every slot within the queue's `count` holds an element.
  @inlinable
  var unsafelyUnwrappedInRange: Wrapped {
    guard let value = self else { preconditionFailure("corrupt queue: an element is missing") }
    return value
  }
}
