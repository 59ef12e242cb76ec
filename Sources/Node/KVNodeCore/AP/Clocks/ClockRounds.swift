internal import KVBase

/// Rounds in which a node asks the others for their clocks, one for all writes of a turn.
///
/// A write at `quorum` gets a version above the clocks of a quorum that were read after it came: so
/// it is later than every write that was acknowledged before (Attiya, Bar-Noy, Dolev, "Sharing
/// Memory Robustly in Message-Passing Systems", 1995, with many writers). What answers a round
/// answers every earlier one.
struct ClockRounds: Sendable {
  private struct Answer: Sendable {
    var node: NodeID
    /// The last round that the node has answered.
    var round: UInt64
  }

  /// The last round that was begun, and when. The first number is random: an answer to an earlier
  /// life of this node, from a clock that was read too early, must not pass for one to this.
  private var begun: UInt64
  private var begunAt = Instant.zero
  private var isWanted = false
  private var answers: [Answer] = []

  init(_ random: inout SeededRandom) { begun = random.next() >> 16 }

  /// The round to wait for: one that has not begun.
  mutating func join() -> UInt64 {
    isWanted = true
    return begun + 1
  }

  /// The number of the round to begin now; `nil`: nobody waits for one.
  mutating func next(now: Instant) -> UInt64? {
    guard isWanted else { return nil }
    isWanted = false
    begun += 1
    begunAt = now
    return begun
  }

  /// When the round was begun, where it is the last one: for the offset between two clocks.
  func start(of round: UInt64) -> Instant? { round == begun ? begunAt : nil }

  /// False where that is no news.
  mutating func answered(_ round: UInt64, by node: NodeID) -> Bool {
    guard round <= begun else { return false }
    guard let at = answers.firstIndex(where: { $0.node == node }) else {
      answers.append(Answer(node: node, round: round))
      return true
    }
    guard answers[at].round < round else { return false }
    answers[at].round = round
    return true
  }

  func hasAnswered(_ round: UInt64, _ node: NodeID) -> Bool {
    answers.contains { $0.node == node && $0.round >= round }
  }
}
