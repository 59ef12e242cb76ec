internal import KVBase

/// Tracks whether this process may run the replicas that it found on its disk.
///
/// Before two nodes exchange messages, each checks that the other's data directory was not rolled
/// back (`RollbackDetector`). A peer that was down may know too little to notice a rollback. A
/// restarting node therefore waits until every peer has checked it or is unreachable. The wait is
/// bounded, because an isolated node has no quorum anyway and can still serve requests that need
/// none.
struct Participation: Sendable {
  enum FenceCause: Sendable {
    /// The node was removed from the cluster, and its replicas have moved to other nodes.
    case left
    /// The node's disk was declared lost, or the node was removed before it saw its data move.
    case declaredLost
    /// The data directory is an older or duplicate copy, so its replicas must stop at once, without
    /// finishing requests.
    case rolledBack
  }

  private enum State: Sendable {
    /// Waiting for peers to accept this node. The first tick sets the deadline.
    case starting(answered: [NodeID], deadline: Instant?)
    case serving
    case fenced(FenceCause, reason: String, endsAt: Instant, isDraining: Bool)
  }

  private static let startTimeout = TimeAmount.seconds(1)
  /// A node that has reached a peer could form a quorum with it, and waits longer for the others.
  /// At a round trip of 500 ms, TCP, TLS and HELLO take 1.5 s.
  private static let distantPeerTime: TimeAmount = .seconds(1)
  /// How long requests in progress may still run after the node is fenced (banned from the
  /// cluster). A rolled-back node gets no grace period.
  private static let gracePeriod = TimeAmount.seconds(1)

  private var state: State
  private var hasReachedPeer: Bool = false

  init(waitsForPeers: Bool) {
    state = waitsForPeers ? .starting(answered: [], deadline: nil) : .serving
  }

  /// Whether the replicas receive ticks and messages.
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

  /// Records that `peer` has accepted this node, has rejected it, or is unreachable.
  mutating func peerChecked(_ peer: NodeID, hasAccepted: Bool) {
    if hasAccepted { hasReachedPeer = true }
    guard case .starting(let answered, let deadline) = state, !answered.contains(peer) else {
      return
    }
    state = .starting(answered: answered + [peer], deadline: deadline)
  }

  /// Ends the startup wait if every peer has been checked (`peerChecked`) or the deadline has
  /// passed. Returns true only from the call that ends the wait.
  mutating func startIfReady(_ peers: borrowing PeerDirectory, now: Instant) -> Bool {
    guard case .starting(let answered, let deadline) = state else { return false }
    let end = deadline ?? now + Self.startTimeout
    let extra: TimeAmount = hasReachedPeer ? Self.distantPeerTime : .zero
    let isOver = now >= end + extra || peers.nodes.allSatisfy(answered.contains)
    state = isOver ? .serving : .starting(answered: answered, deadline: end)
    return isOver
  }

  mutating func fence(because reason: String, _ cause: FenceCause, now: Instant) {
    requireInvariant(!isFenced, "fencing the node as \(cause) in state \(state)")
    let continues = cause != .rolledBack && runsReplicas
    state = .fenced(
      cause, reason: reason, endsAt: continues ? now + Self.gracePeriod : now, isDraining: continues
    )
  }

  /// Returns the reason if the process must exit now, otherwise `nil`.
  func exitReason(now: Instant) -> String? {
    guard case .fenced(_, let reason, let endsAt, _) = state, now >= endsAt else { return nil }
    return reason
  }
}
