internal import KVBase

/// Lifeguard's local health multiplier (§IV.A). A node that is short of CPU time may be the cause
/// of its own missed responses, so it lengthens its timeouts as its score rises.
struct LocalHealth: Sendable {
  enum Event {
    /// A member responded to a probe in time.
    case probeSucceeded
    /// A probe timed out, and this node may be at fault. Either it had not started the indirect
    /// probes in time, or a member that it asked to probe did not respond either.
    case probeFailed
    /// Other members could not reach this node.
    case suspectedByOthers
  }

  private static let maxScore: UInt64 = 8
  private let isUsed: Bool
  private(set) var score: UInt64 = 0

  init(isUsed: Bool) { self.isUsed = isUsed }

  mutating func note(_ finding: Event) {
    switch finding {
    case .probeSucceeded: score = score == 0 ? 0 : score - 1
    case .probeFailed, .suspectedByOthers: score = min(Self.maxScore, score + 1)
    }
  }

  func scaled(_ amount: TimeAmount) -> TimeAmount { isUsed ? amount * (score + 1) : amount }
}
