internal import KVBase

/// Tracks the rounds in which a node queries the other nodes' clocks. All writes of one event loop
/// iteration share one round.
///
/// A write at `quorum` gets a timestamp above the clocks of a quorum, read after the write arrived.
/// The write is therefore ordered after every write that was acknowledged before it. This is the
/// multi-writer variant of Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in Message-Passing
/// Systems", 1995. A response to one round also counts for all earlier rounds.
struct ClockRounds: Sendable {
  private struct Answer: Sendable {
    var node: NodeID
    /// The latest round that the node has responded to.
    var round: UInt64
  }

  /// The number and start time of the latest round. Numbering starts at a random value, so that a
  /// response to a query from before a restart, with an outdated clock reading, does not match a
  /// current round.
  private var begun: UInt64
  private var begunAt = Instant.zero
  private var isWanted = false
  private var answers: [Answer] = []

  init(_ random: inout SeededRandom) { begun = random.next() >> 16 }

  /// Requests a new round and returns its number. The round starts after this call.
  mutating func join() -> UInt64 {
    isWanted = true
    return begun + 1
  }

  /// Starts a round and returns its number, or returns `nil` if no round was requested.
  mutating func next(now: Instant) -> UInt64? {
    guard isWanted else { return nil }
    isWanted = false
    begun += 1
    begunAt = now
    return begun
  }

  /// Returns the start time of `round` if it is the latest round. Used to measure clock offsets.
  func start(of round: UInt64) -> Instant? { round == begun ? begunAt : nil }

  /// Records a node's response. Returns false if the response is outdated, a duplicate, or for a
  /// round that has not started.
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
