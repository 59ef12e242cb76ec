package import KVBase

/// The measurements by which a node compares itself with its peers.
package struct Vitals: Hashable, Sendable {
  /// How long a log write takes.
  package var syncTime: TimeAmount
  /// How long the event loop waits for a CPU.
  package var pauseTime: TimeAmount
  /// The shortest round trip within which the node reaches a majority of the voting members.
  package var roundTrip: TimeAmount
  /// The members with which the node lacks a connection in at least one direction.
  package var unreachable: [NodeID]

  package init(
    syncTime: TimeAmount = .zero, pauseTime: TimeAmount = .zero, roundTrip: TimeAmount = .zero,
    unreachable: [NodeID] = []
  ) {
    self.syncTime = syncTime
    self.pauseTime = pauseTime
    self.roundTrip = roundTrip
    self.unreachable = unreachable
  }
}

/// The waits for one resource in the last seconds, in ascending order. A node diagnoses itself by
/// the lowest value and reports a higher one, so chance does not make it slower than its equals.
package struct Waits: Hashable, Sendable {
  /// The wait that a third of the seconds have reached, unless it has ended.
  package let lasting: TimeAmount
  /// The longest wait of the last few seconds.
  package let recent: TimeAmount
  /// The longest wait that is recent or has recurred.
  package let peak: TimeAmount

  package static var zero: Waits { Waits(lasting: .zero, recent: .zero, peak: .zero) }

  package init(lasting: TimeAmount, recent: TimeAmount, peak: TimeAmount) {
    self.lasting = lasting
    self.recent = recent
    self.peak = peak
  }
}

/// The measurements from which a node derives its diagnosis and the `Vitals` that it sends.
package struct OwnVitals: Sendable {
  /// Has only the fields that concern the network.
  package var network: Vitals
  /// The number of unreachable members that have no vote, and therefore count toward no majority.
  package var absentNonvoters: Int = 0
  package var syncs: Waits = .zero
  package var pauses: Waits = .zero
  /// A saturated event loop delays every measurement.
  package var isBusy: Bool = false

  package init(network: Vitals) { self.network = network }
}
