package import KVBase

/// How much longer than on loopback a node must wait for its slowest peer. Timeouts add these
/// times, and no safety rule depends on them.
package struct NetworkTimes: Hashable, Sendable {
  package struct LinkWait: Hashable, Sendable {
    package let node: NodeID
    package let time: TimeAmount

    package init(to node: NodeID, _ time: TimeAmount) {
      self.node = node
      self.time = time
    }
  }

  package var roundTrip: TimeAmount
  /// How long these two priorities have recently waited for a link, on this node or on a peer.
  package let dataWait: TimeAmount
  private let transferWait: TimeAmount
  /// This node's links on which a further message of priority `data` would wait now.
  package var congestedLinks: [LinkWait] = []

  package init(
    roundTrip: TimeAmount = .zero, dataWait: TimeAmount = .zero, transferWait: TimeAmount = .zero
  ) {
    self.roundTrip = roundTrip
    self.dataWait = dataWait
    self.transferWait = transferWait
  }

  /// The time for which a message of priority `data`, or its response, may still be in flight.
  package var delay: TimeAmount { roundTrip + dataWait }
  /// The same for priority `transfer`.
  package var transferDelay: TimeAmount { roundTrip + transferWait }

  package func wait(for node: NodeID) -> TimeAmount {
    congestedLinks.first { $0.node == node }?.time ?? .zero
  }

  /// How many times larger the pages of a transfer are, if each page waits for a round trip.
  package var pageScale: Int { min(1 + Int(roundTrip.milliseconds / 20), 4) }
}
