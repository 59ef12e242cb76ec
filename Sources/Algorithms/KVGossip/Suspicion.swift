internal import KVBase

/// A member that others could not reach, and how long it has to say that it is there. The more
/// members have found so by themselves, the less: Lifeguard §IV.B.
struct Suspicion: Sendable {
  /// Of how many others than the first a suspicion counts.
  private static let confirmations = 3
  static let sourceLimit = confirmations + 1
  /// What each of them takes off the longest time, in parts of a thousand: log(c + 1) / log(4).
  private static let shares: [UInt64] = [0, 500, 792, 1000]

  /// Moved on by what this node itself has slept.
  private var began: Instant
  private let shortest: TimeAmount
  private let longest: TimeAmount
  /// Who has found so by itself: rising.
  private(set) var sources: [NodeID]

  /// `members`: in the cluster. Where there are too few to confirm it, the shortest time holds.
  init(by sources: [NodeID], members: Int, _ settings: GossipSettings, now: Instant) {
    let digits = max(settings.leastSuspicionDigits, members.binaryDigits)
    shortest = settings.suspicionPerDigit * UInt64(digits)
    let canBeConfirmed = settings.usesLifeguard && members - 2 >= Self.confirmations
    longest = canBeConfirmed ? shortest * settings.longestSuspicion : shortest
    began = now
    self.sources = sources
  }

  var deadline: Instant {
    let share = Self.shares[min(sources.count - 1, Self.confirmations)]
    return began
      + TimeAmount(
        nanoseconds: longest.nanoseconds
          - (longest.nanoseconds - shortest.nanoseconds) / 1000 * share)
  }

  /// Other members say so too; whether that is worth passing on.
  mutating func confirm(by others: [NodeID]) -> Bool {
    let before = sources.count
    for other in others where sources.count < Self.sourceLimit && !sources.contains(other) {
      sources.insert(other, at: sources.firstIndex { $0 > other } ?? sources.count)
    }
    return sources.count > before
  }

  mutating func postpone(by amount: TimeAmount) { began = began + amount }
}

extension Int {
  /// 7 for 100: grows as the logarithm does.
  var binaryDigits: Int { Int.bitWidth - Swift.max(1, self).leadingZeroBitCount }
}
