internal import KVBase

/// Tracks the rounds in which a node queries the other nodes' clocks. All writes of one event loop
/// iteration share one round.
///
/// A write at `quorum` gets a timestamp above the clocks of a quorum, read after the write arrived.
/// The write is therefore ordered after every write that a quorum had acknowledged by then. This is
/// the multi-writer variant of Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in
/// Message-Passing Systems", 1995. A response to one round also counts for all earlier rounds.
struct ClockRounds: Sendable {
  private struct Response: Sendable {
    var node: NodeID
    /// The latest round that the node has responded to.
    var round: UInt64
  }

  /// The number and start time of the latest round of clock queries. Numbering starts at a random
  /// value. Otherwise a response to a query from before a restart could match a current round and
  /// supply an outdated clock reading.
  private var lastRound: UInt64
  private var startedAt = Instant.zero
  /// An earlier round whose start is kept, because on a long link the latest round is never the one
  /// that is answered while writes keep starting new ones.
  private var timed: (round: UInt64, startedAt: Instant) = (0, .zero)
  private var isRequested = false
  private var responses: [Response] = []

  /// The highest byte of a round's number is the worker that must get the responses.
  init(_ random: inout SeededRandom, worker: Int = 0) {
    lastRound = UInt64(worker) << 56 | random.next() >> 16
  }

  static func worker(of round: UInt64) -> Int { Int(round >> 56) }

  /// Requests a round of clock queries and returns its number. The round starts after this call, so
  /// its clock readings are taken after the call too.
  mutating func requestRound() -> UInt64 {
    isRequested = true
    return lastRound + 1
  }

  /// Starts a round and returns its number, or returns `nil` if no round was requested.
  mutating func next(now: Instant) -> UInt64? {
    guard isRequested else { return nil }
    isRequested = false
    lastRound += 1
    startedAt = now
    if now - timed.startedAt > .seconds(2) { timed = (lastRound, now) }
    return lastRound
  }

  /// Returns the start time of `round` if it is known. Used to measure clock offsets.
  func start(of round: UInt64) -> Instant? {
    round == lastRound ? startedAt : round == timed.round ? timed.startedAt : nil
  }

  /// Records a node's response. Returns false if the response is outdated, a duplicate, or for a
  /// round that has not started.
  mutating func recordResponse(_ round: UInt64, by node: NodeID) -> Bool {
    guard round <= lastRound else { return false }
    guard let at = responses.firstIndex(where: { $0.node == node }) else {
      responses.append(Response(node: node, round: round))
      return true
    }
    guard responses[at].round < round else { return false }
    responses[at].round = round
    return true
  }

  func hasResponded(_ round: UInt64, _ node: NodeID) -> Bool {
    responses.contains { $0.node == node && $0.round >= round }
  }
}
