internal import KVBase
internal import KVCommand
internal import KVWire

/// A token bucket for each user with a rate limit. A bucket holds one second's worth of requests,
/// and all of the user's connections to this node share it.
struct RateLimiter: Sendable {
  private static var burst: TimeAmount { .seconds(1) }

  /// The time at which each bucket is full again.
  private var fullAt: [String: Instant] = [:]

  /// Takes a token for the request, or returns the error if the bucket is empty.
  mutating func refusal(of request: Request, by user: Principal, now: Instant) -> Failure? {
    guard user.requestsPerSecond > 0, !Self.isExempt(request) else { return nil }
    let cost = TimeAmount(nanoseconds: Self.burst.nanoseconds / UInt64(user.requestsPerSecond))
    let next = max(fullAt[user.name] ?? now, now) + cost
    guard next > now + Self.burst else {
      fullAt[user.name] = next
      return nil
    }
    return Failure(
      .resourceExhausted, .rateLimited, notStarted: true,
      "rate limit exceeded: the user '\(user.name)' may send \(user.requestsPerSecond) requests "
        + "per second to each node; retry later",
      retryAfter: .milliseconds((next - (now + Self.burst)).milliseconds + 1))
  }

  /// The client library sends these requests on its own.
  private static func isExempt(_ request: Request) -> Bool {
    if case .map = request.body { return true }
    guard case .mutate(let command, _) = request.body else { return false }
    return command.body == .endSession
  }
}
