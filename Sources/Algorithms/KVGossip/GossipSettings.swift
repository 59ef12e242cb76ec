package import KVBase

/// Parameters of the failure detector. See SWIM (Das, Gupta and Motivala, 2002) and Lifeguard
/// (Dadgar, Phillips and Currey, 2018).
package struct GossipSettings: Sendable {
  /// Interval between probes (SWIM's protocol period).
  package var probeInterval: TimeAmount = .milliseconds(200)
  /// A member that has not responded within this time is also probed indirectly.
  package var probeTimeout: TimeAmount = .milliseconds(100)
  /// A member that has not responded within this time is suspected.
  package var probeDeadline: TimeAmount = .milliseconds(400)
  /// Number of members that are asked to probe an unresponsive member indirectly.
  package var helpers = 3
  /// Interval between gossip rounds, and the number of members that each round sends updates to.
  package var gossipInterval: TimeAmount = .milliseconds(100)
  package var gossipFanout = 3
  /// Retransmission multiplier: an update is sent this many times log2(cluster size), where the
  /// logarithm is the number of binary digits.
  package var transmissionsPerDigit = 2
  /// Expected number of members that probe a suspected member as soon as they learn of the
  /// suspicion.
  package var verifiers = 6
  /// The minimum suspicion timeout is `suspicionPerDigit` * max(`minSuspicionDigits`, D). D is the
  /// number of binary digits of the cluster size, roughly its log2.
  package var suspicionPerDigit: TimeAmount = .milliseconds(120)
  package var minSuspicionDigits = 7
  /// A suspicion that no other member confirms lasts this many times the minimum timeout.
  package var maxSuspicionMultiplier: UInt64 = 6
  /// Interval between probes of down members, to detect a restart or a healed network partition.
  package var downProbeInterval: TimeAmount = .seconds(2)
  /// Interval between full state exchanges for up to 32 members. It grows with each doubling of the
  /// cluster size.
  package var exchangeInterval: TimeAmount = .seconds(15)
  /// Enables Lifeguard: a node that appears to be slow itself waits longer before it suspects
  /// others, and a suspicion times out sooner as more members confirm it. Disable only to measure
  /// the effect.
  package var usesLifeguard = true

  package init() {}
}
