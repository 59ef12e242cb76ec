internal import KVWire

/// Holds the messages and replies whose recipient is on this node, until `APEngine` delivers them.
struct LocalMailbox: Sendable {
  /// Messages that local replicas have sent to themselves.
  private var messages: [APMessage] = []
  /// Replies to saga steps, which become responses to the sagas' coordinators.
  private var sagaReplies: [(step: UInt32, reply: Reply)] = []

  var messageCount: Int { messages.count }
  var hasSagaReplies: Bool { !sagaReplies.isEmpty }

  @inline(__always)
  mutating func post(_ message: consuming APMessage) { messages.append(message) }

  mutating func post(_ reply: Reply, toSagaStep step: UInt32) { sagaReplies.append((step, reply)) }

  mutating func takeMessages() -> [APMessage] {
    defer { messages.removeAll(keepingCapacity: true) }
    return messages
  }

  mutating func takeSagaReplies() -> [(step: UInt32, reply: Reply)] {
    defer { sagaReplies.removeAll() }
    return sagaReplies
  }
}
