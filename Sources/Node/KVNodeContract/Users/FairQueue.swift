internal import KVBase

/// A queue in which users take turns. The elements of one user keep their order. The owner must
/// limit their number.
package struct FairQueue<Element: Sendable>: Sendable {
  /// The users with elements, in the order of their turns.
  private var users = RingQueue<UserID>(limit: .max)
  /// Never iterated, because dictionary order is not deterministic.
  private var queues: [UserID: RingQueue<Element>] = [:]

  package init() {}

  package var isEmpty: Bool { users.isEmpty }

  package mutating func append(_ element: Element, for user: UserID) {
    if queues[user] == nil { users.append(user) }
    queues[user, default: RingQueue(limit: .max)].append(element)
  }

  /// Removes the oldest element of the first eligible user, whose next turn then comes last.
  package mutating func popFirst(where isEligible: (UserID) -> Bool = { _ in true }) -> Element? {
    guard let at = (0..<users.count).first(where: { isEligible(users[$0]) }) else { return nil }
    let user = users[at]
    for later in (0..<at).reversed() { users[later + 1] = users[later] }
    _ = users.popFirst()
    let element = queues[user]?.popFirst()
    if queues[user]?.isEmpty == true { queues[user] = nil } else { users.append(user) }
    return element
  }

  /// Removes and returns the matching elements.
  package mutating func removeAll(where matches: (Element) -> Bool) -> [Element] {
    var removed: [Element] = []
    for _ in 0..<users.count {
      guard let user = users.popFirst(), var queue = queues.removeValue(forKey: user) else { break }
      for _ in 0..<queue.count {
        guard let element = queue.popFirst() else { break }
        if matches(element) { removed.append(element) } else { queue.append(element) }
      }
      guard !queue.isEmpty else { continue }
      queues[user] = queue
      users.append(user)
    }
    return removed
  }
}
