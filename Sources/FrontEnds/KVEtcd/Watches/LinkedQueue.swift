/// A queue of distinct elements, any of which can be removed in constant time.
struct LinkedQueue<Element: Hashable> {
  private var links: [Element: (previous: Element?, next: Element?)] = [:]
  private(set) var first: Element?
  private var last: Element?

  /// An element that is already in the queue keeps its place.
  mutating func append(_ element: Element) {
    guard links[element] == nil else { return }
    links[element] = (last, nil)
    if let last { links[last]?.next = element } else { first = element }
    last = element
  }

  mutating func remove(_ element: Element) {
    guard let (previous, next) = links.removeValue(forKey: element) else { return }
    if let previous { links[previous]?.next = next } else { first = next }
    if let next { links[next]?.previous = previous } else { last = previous }
  }
}
