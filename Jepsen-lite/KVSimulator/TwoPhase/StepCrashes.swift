import KVBase
import KVCommand

/// The events that the profiles with transactions across partitions count.
package enum TwoPhaseFeature: String, Sendable, CaseIterable {
  case commit = "two-phase commits"
  case audit = "audits"
  case atomicRead = "atomic reads"
  case expiryDuringRead = "expiries during atomic reads"
  case scan = "plain scans"
  case laterPage = "later pages of plain scans"
  case multiGet = "plain multi-gets"
  case lostCut = "lost cuts"
  case repetition = "results from idempotency keys"
  case blockedEntry = "entries that met a lock"
  case latePrepare = "prepares after the decision"
  case stalledFinish = "stalled finishes"
  case crashAfterBegin = "crashes after a begin"
  case crashAfterPrepare = "crashes after a prepare"
  case crashAfterCommit = "crashes after a commit"
  case crashAfterAbort = "crashes after an abort"
  case crashAfterFinish = "crashes after a finish"
  case crashAfterRelease = "crashes after a release"
  case crashAfterEnd = "crashes after an end"
  case crashAfterInquiry = "crashes after an inquiry"
}

/// Chooses the entries of two-phase commit after which the first node to apply them loses power.
/// Each period has one crash, and the kinds of entry take turns. Inquiries are too rare for a turn,
/// so the first one of a run causes a crash.
struct StepCrashes {
  private static let periodNanoseconds: UInt64 = 2_000_000_000
  private static let turns: [TwoPhaseFeature] = [
    .crashAfterBegin, .crashAfterPrepare, .crashAfterCommit, .crashAfterAbort, .crashAfterFinish,
    .crashAfterRelease, .crashAfterEnd,
  ]

  private var lastPeriod: UInt64 = 0
  private var hasSeenInquiry = false

  mutating func crash(after entry: LogEntry, seed: UInt64, time: UInt64) -> TwoPhaseFeature? {
    guard entry.kind == .command, let command = try? Command(decoding: entry.payload),
      let kind = Self.kind(of: command.body)
    else { return nil }
    if kind == .crashAfterInquiry { return exchange(&hasSeenInquiry, with: true) ? nil : kind }
    let period = time / Self.periodNanoseconds
    guard period > lastPeriod, kind == Self.turns[Int((seed &+ period) % UInt64(Self.turns.count))]
    else { return nil }
    lastPeriod = period
    return kind
  }

  private static func kind(of body: CommandBody) -> TwoPhaseFeature? {
    if case .begin = body { return .crashAfterBegin }
    guard case .twoPhase(let message) = body else { return nil }
    return switch message.step {
    case .prepare: .crashAfterPrepare
    case .decide(_, let commit): commit == nil ? .crashAfterAbort : .crashAfterCommit
    case .finish(let commit): commit == nil ? .crashAfterRelease : .crashAfterFinish
    case .end: .crashAfterEnd
    case .inquiry: .crashAfterInquiry
    case .vote, .refused, .declined, .finished: nil
    }
  }
}
