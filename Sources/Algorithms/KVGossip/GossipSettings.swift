package import KVBase

/// Parameters of the failure detector. See SWIM (Das, Gupta and Motivala, 2002) and Lifeguard
/// (Dadgar, Phillips and Currey, 2018).
package struct GossipSettings: Sendable {
  /// Interval between probes (SWIM's protocol period). `LocalHealth` lengthens it and the next two
  /// timeouts while this node appears to be slow.
  package var probeInterval: TimeAmount = .milliseconds(200)
  /// A member that has not responded within this time is also probed indirectly.
  package var probeTimeout: TimeAmount = .milliseconds(100)
  /// A member that has not responded within this time is suspected, unless it is already down or
  /// was probed on another member's behalf.
  package var probeDeadline: TimeAmount = .milliseconds(400)
  /// Maximum number of members that are asked to probe an unresponsive member indirectly.
  package var helpers = 3
  /// Interval between gossip rounds, and the maximum number of members that each round sends
  /// updates to.
  package var gossipInterval: TimeAmount = .milliseconds(100)
  package var gossipFanout = 3
  /// Retransmission multiplier. The number of times that an update is sent is this value multiplied
  /// by the number of binary digits of the cluster size (roughly its log2).
  package var transmissionsPerDigit = 2
  /// Expected number of members that probe a suspected member as soon as they learn of the
  /// suspicion.
  package var verifiers = 6
  /// The minimum suspicion timeout is `suspicionPerDigit` * max(`minSuspicionDigits`, D). D is the
  /// number of binary digits of the cluster size, roughly its log2.
  package var suspicionPerDigit: TimeAmount = .milliseconds(120)
  package var minSuspicionDigits = 7
  /// Ratio of the maximum suspicion timeout to the minimum. The maximum applies to a suspicion that
  /// no other member confirms, if Lifeguard is enabled and the cluster has at least five members.
  package var maxSuspicionMultiplier: UInt64 = 6
  /// Interval between probes of down members, to detect a restart or a healed network partition.
  package var downProbeInterval: TimeAmount = .seconds(2)
  /// Interval between full state exchanges in a cluster of fewer than 64 members. From 64 members
  /// on, the interval grows by this amount with each doubling of the cluster size. While any
  /// member's state is unknown, a shorter interval applies.
  package var exchangeInterval: TimeAmount = .seconds(15)
  /// Enables Lifeguard: a node that appears to be slow itself waits longer before it suspects
  /// others, and a suspicion times out sooner as more members confirm it. Disable only to measure
  /// the effect.
  package var usesLifeguard = true
  /// The longest regular gap between two ticks. The rest of a longer gap is a pause. It is `nil` if
  /// the owner ticks only at `GossipCore.nextDeadline`, so that only long pauses can be detected.
  package var longestTickGap: TimeAmount?
  /// The longest round trip to a member. The timeouts above are for a round trip of zero.
  var roundTrip: TimeAmount = .zero

  var directTimeout: TimeAmount { probeTimeout + roundTrip }
  /// An indirect probe follows the direct one, and takes two round trips.
  var indirectTimeout: TimeAmount { probeDeadline + roundTrip * 3 }

  package init() {}
}
