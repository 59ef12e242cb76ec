internal import KVBase

/// How much a node doubts its own speed: Lifeguard's local health multiplier (§IV.A). One that is
/// short of processor time takes the silence of others for its own fault, and waits longer.
struct LocalHealth: Sendable {
  enum Finding {
    /// A member answered in time.
    case answered
    /// One did not, or none of those asked for help said anything.
    case unanswered
    /// Others could not reach this node.
    case suspectedByOthers
  }

  private static let worst: UInt64 = 8
  private let isUsed: Bool
  private(set) var score: UInt64 = 0

  init(isUsed: Bool) { self.isUsed = isUsed }

  mutating func note(_ finding: Finding) {
    switch finding {
    case .answered: score = score == 0 ? 0 : score - 1
    case .unanswered, .suspectedByOthers: score = min(Self.worst, score + 1)
    }
  }

  func scaled(_ amount: TimeAmount) -> TimeAmount { isUsed ? amount * (score + 1) : amount }
}
