internal import KVBase

/// The timer of a suspected member, which must refute the suspicion before the deadline. The
/// timeout shrinks as more members independently confirm the suspicion (Lifeguard §IV.B).
struct Suspicion: Sendable {
  /// Maximum number of confirmations that are counted, in addition to the first report.
  private static let confirmations = 3
  static let sourceLimit = confirmations + 1
  /// Fraction by which the suspicion timeout moves from its maximum toward its minimum, in parts
  /// per thousand. The index is the number of confirmations, c. The value is log(c + 1) / log(4).
  private static let shares: [UInt64] = [0, 500, 792, 1000]

  /// The start of the suspicion, moved forward by the time that this node was paused.
  private var startedAt: Instant
  private let minTimeout: TimeAmount
  private let maxTimeout: TimeAmount
  /// Up to `sourceLimit` members that independently suspect the target, sorted by ID.
  private(set) var sources: [NodeID]

  /// `members` is the cluster size. If the cluster is too small to provide the confirmations, the
  /// minimum timeout applies.
  init(by sources: [NodeID], members: Int, _ settings: GossipSettings, now: Instant) {
    let digits = max(settings.minSuspicionDigits, members.binaryDigits)
    minTimeout = settings.suspicionPerDigit * UInt64(digits) + settings.roundTrip * 3
    let canBeConfirmed = settings.usesLifeguard && members - 2 >= Self.confirmations
    maxTimeout = canBeConfirmed ? minTimeout * settings.maxSuspicionMultiplier : minTimeout
    startedAt = now
    self.sources = sources
  }

  var deadline: Instant {
    let share = Self.shares[min(sources.count - 1, Self.confirmations)]
    return startedAt
      + TimeAmount(
        nanoseconds: maxTimeout.nanoseconds
          - (maxTimeout.nanoseconds - minTimeout.nanoseconds) / 1000 * share)
  }

  /// Adds new confirmations from other members, up to `sourceLimit`. Returns true if any was added
  /// and should be gossiped.
  mutating func confirm(by others: [NodeID]) -> Bool {
    let before = sources.count
    for other in others where sources.count < Self.sourceLimit && !sources.contains(other) {
      sources.insert(other, at: sources.firstIndex { $0 > other } ?? sources.count)
    }
    return sources.count > before
  }

  mutating func postpone(by amount: TimeAmount) { startedAt = startedAt + amount }
}

extension Int {
  /// The number of binary digits, such as 7 for 100. Used as an integer logarithm.
  var binaryDigits: Int { Int.bitWidth - Swift.max(1, self).leadingZeroBitCount }
}
