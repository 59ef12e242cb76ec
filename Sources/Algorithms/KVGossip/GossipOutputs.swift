package import KVBase

/// The side effects and notifications that `GossipCore` returns to its host.
package struct GossipOutputs: Sendable {
  package enum Transport: UInt8, Sendable {
    /// UDP. Messages may be lost, duplicated and reordered.
    case datagram
    /// The TCP connection between the two nodes, if there is one.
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
  /// An incarnation number to persist. Call `persisted(incarnation:)` once it is durable.
  package var incarnation: UInt64?
  /// Members whose liveness has changed.
  package var changes: [Change] = []
  /// Members that advertise a new address.
  package var moved: [NodeID] = []
  /// Members that respond only over TCP and not to datagrams.
  package var losingDatagrams: [NodeID] = []

  package init() {}

  package mutating func removeAll() {
    messages.removeAll(keepingCapacity: true)
    incarnation = nil
    changes.removeAll(keepingCapacity: true)
    moved.removeAll(keepingCapacity: true)
    losingDatagrams.removeAll(keepingCapacity: true)
  }
}
