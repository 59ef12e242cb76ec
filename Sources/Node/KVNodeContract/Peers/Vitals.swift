package import KVBase

/// The measurements by which a node compares itself with its peers.
package struct Vitals: Hashable, Sendable {
  /// How long a log write takes.
  package var syncTime: TimeAmount
  /// The shortest round trip within which the node reaches a majority of the voting members.
  package var roundTrip: TimeAmount
  /// The members with which the node lacks a connection in at least one direction.
  package var unreachable: [NodeID]

  package init(
    syncTime: TimeAmount = .zero, roundTrip: TimeAmount = .zero, unreachable: [NodeID] = []
  ) {
    self.syncTime = syncTime
    self.roundTrip = roundTrip
    self.unreachable = unreachable
  }
}

/// A node's own `Vitals`, with the details that it does not send to its peers.
package struct OwnVitals: Sendable {
  package var shared: Vitals
  /// The number of unreachable members that have no vote, and therefore count toward no majority.
  package var absentNonvoters: Int = 0
  /// The node reports the longest of its recent sync times, but diagnoses itself by the shortest.
  /// It thus never appears slower than a peer only because the peer writes less often.
  package var shortestSyncTime: TimeAmount = .zero
  /// A saturated event loop delays every measurement.
  package var isBusy: Bool = false

  package init(_ shared: Vitals) { self.shared = shared }
}
