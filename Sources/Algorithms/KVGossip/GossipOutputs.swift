package import KVBase

/// What a `GossipCore` asks for.
package struct GossipOutputs: Sendable {
  package enum Transport: UInt8, Sendable {
    /// UDP: may be lost, doubled and reordered.
    case datagram
    /// The connection between the two nodes, where there is one.
    case link
  }

  package struct Message: Sendable {
    package var to: NodeID
    package var address: String
    package var transport: Transport
    package var payload: Bytes
  }

  package struct Change: Hashable, Sendable {
    package var node: NodeID
    package var before: Liveness
    package var liveness: Liveness
  }

  package var messages: [Message] = []
  /// Make this number durable, then tell `persisted(announcement:)`.
  package var announcement: UInt64?
  /// Members that stand differently now.
  package var changes: [Change] = []
  /// Members that say that they are at another address now.
  package var moved: [NodeID] = []
  /// Members that answer over their links only.
  package var losingDatagrams: [NodeID] = []

  package init() {}

  package mutating func removeAll() {
    messages.removeAll(keepingCapacity: true)
    announcement = nil
    changes.removeAll(keepingCapacity: true)
    moved.removeAll(keepingCapacity: true)
    losingDatagrams.removeAll(keepingCapacity: true)
  }
}
