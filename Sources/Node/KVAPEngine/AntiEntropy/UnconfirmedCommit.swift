internal import KVBase
internal import KVLeaderless

/// Tracks the replicas that may have missed the last commit of an anti-entropy round.
///
/// A commit has no response, and no further round follows on an idle partition. However, every
/// message carries its sender's stable time and purge points, and the receiver adopts them. Any
/// request therefore repeats the commit, and any message from the replica can confirm it.
struct UnconfirmedCommit: Sendable {
  /// A request without other effects, which all protocol versions answer.
  static let probe = APMessage.Body.round(.fetch(round: 0, []))
  private static let interval = TimeAmount.seconds(2)

  private var replicas: [ReplicaID] = []
  private var probeAt = Instant.distantFuture

  init() {}

  init(_ replicas: [ReplicaID], now: Instant) {
    self.replicas = replicas
    probeAt = now + Self.interval
  }

  var isEmpty: Bool { replicas.isEmpty }

  func isDue(now: Instant) -> Bool { !replicas.isEmpty && now >= probeAt }

  /// Returns the replicas that must be sent `probe` now. Forgets the unreachable ones, because
  /// their return starts a round.
  mutating func takeDue(reachable: [ReplicaID], now: Instant) -> [ReplicaID] {
    guard isDue(now: now) else { return [] }
    replicas.removeAll { !reachable.contains($0) }
    probeAt = now + Self.interval
    return replicas
  }

  mutating func received(_ message: APMessage, _ log: borrowing APLog) {
    guard message.stable >= log.stable, message.purge == log.purge else { return }
    replicas.removeAll { $0 == message.from }
  }
}
