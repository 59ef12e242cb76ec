internal import KVBase

/// Decides whether a node is idle, from the requests for data that it receives. The utilization of
/// its event loop cannot show that, because a fast transfer raises it too.
struct IdleDetector: Sendable {
  /// Health checks and the renewals of a few leases stay below this.
  private static let requestsPerSecond: Int = 20
  /// A pause of the clients must last this long.
  private static let quietTime: TimeAmount = .seconds(2)

  private(set) var isIdle: Bool = false
  private var requests: Int = 0
  private var countedSince: Instant
  private var busyAt: Instant

  init(now: Instant) {
    countedSince = now
    busyAt = now
  }

  mutating func countRequest() { requests += 1 }

  mutating func tick(now: Instant) {
    if requests > Self.requestsPerSecond { busyAt = now }
    isIdle = now >= busyAt + Self.quietTime
    guard now >= countedSince + .seconds(1) else { return }
    requests = 0
    countedSince = now
  }
}
