internal import KVBase

/// Whether this process takes part with the replicas that it found on its disk.
///
/// No message passes between two nodes before each has compared the other's data directory with
/// what it knows of it (`CopyWatch`). A peer that was away knows little, so a node that starts
/// first waits until every peer has accepted it or is out of reach. The wait is bounded: a node
/// that is cut off has no quorum anyway, and serves what needs none.
struct Participation: Sendable {
  enum FenceCause: Sendable {
    /// The node was removed, and its replicas are on others.
    case left
    /// Its disk was given up for lost.
    case givenUp
    /// Its directory is a copy: the replicas here can't be trusted to finish any request.
    case wentBack
  }

  private enum State: Sendable {
    /// The deadline is set by the first tick.
    case starting(answered: [NodeID], deadline: Instant?)
    case serving
    case fenced(FenceCause, reason: String, endsAt: Instant, isDraining: Bool)
  }

  private static let startTimeout = TimeAmount.seconds(1)
  /// Requests that were begun before the node was fenced get their answers within this.
  private static let farewell = TimeAmount.seconds(1)

  private var state: State

  init(waitsForPeers: Bool) {
    state = waitsForPeers ? .starting(answered: [], deadline: nil) : .serving
  }

  /// Whether replicas are given time and messages.
  var runsReplicas: Bool {
    switch state {
    case .starting: false
    case .serving: true
    case .fenced(_, _, _, let isDraining): isDraining
    }
  }

  var isFenced: Bool {
    if case .fenced = state { true } else { false }
  }

  var hasLeft: Bool {
    if case .fenced(.left, _, _, _) = state { true } else { false }
  }

  /// The peer has accepted this node, or can't be reached.
  mutating func answered(_ peer: NodeID) {
    guard case .starting(let answered, let deadline) = state, !answered.contains(peer) else {
      return
    }
    state = .starting(answered: answered + [peer], deadline: deadline)
  }

  /// True once, when the wait is over.
  mutating func begins(_ peers: borrowing PeerDirectory, now: Instant) -> Bool {
    guard case .starting(let answered, let deadline) = state else { return false }
    let end = deadline ?? now + Self.startTimeout
    let isOver = now >= end || peers.nodes.allSatisfy(answered.contains)
    state = isOver ? .serving : .starting(answered: answered, deadline: end)
    return isOver
  }

  mutating func fence(because reason: String, _ cause: FenceCause, now: Instant) {
    let goesOn = cause != .wentBack && runsReplicas
    state = .fenced(
      cause, reason: reason, endsAt: goesOn ? now + Self.farewell : now, isDraining: goesOn)
  }

  /// Why the process has to end now; `nil`: it goes on.
  func end(now: Instant) -> String? {
    guard case .fenced(_, let reason, let endsAt, _) = state, now >= endsAt else { return nil }
    return reason
  }
}
