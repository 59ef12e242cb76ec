package import KVBase

/// Intervals and numbers of the failure detector, as SWIM (Das, Gupta and Motivala, 2002) and
/// Lifeguard (Dadgar, Phillips and Currey, 2018) name them.
package struct GossipSettings: Sendable {
  /// Between two probes; SWIM's protocol period.
  package var probeInterval: TimeAmount = .milliseconds(200)
  /// A member that has not answered for this long is asked by way of others, too.
  package var probeTimeout: TimeAmount = .milliseconds(100)
  /// A member that has not answered for this long is suspected.
  package var probeDeadline: TimeAmount = .milliseconds(400)
  /// How many others are asked to probe a member that does not answer.
  package var helpers = 3
  /// Between two rounds of sending on what is new, and to how many members it goes in each.
  package var gossipInterval: TimeAmount = .milliseconds(100)
  package var gossipFanout = 3
  /// An update is sent on this often for each binary digit of the number of members.
  package var transmissionsPerDigit = 2
  /// So many of those who hear of a suspicion see for themselves at once.
  package var verifiers = 6
  /// The shortest time that a suspicion lasts, for each binary digit of the number of members, and
  /// how many digits are counted at least.
  package var suspicionPerDigit: TimeAmount = .milliseconds(120)
  package var leastSuspicionDigits = 7
  /// A suspicion that nobody else confirms lasts this many times as long.
  package var longestSuspicion: UInt64 = 6
  /// So often a member that is down is probed: it may be there again, or the network whole.
  package var downProbeInterval: TimeAmount = .seconds(2)
  /// Between two exchanges of all that is known, for up to 32 members; longer for each doubling.
  package var exchangeInterval: TimeAmount = .seconds(15)
  /// Lifeguard: a node that has reason to doubt its own speed is slower to suspect others, and a
  /// suspicion lasts the shorter the more members have it. Off only to measure what it does.
  package var usesLifeguard = true

  package init() {}
}
