import KVBase
import KVLink

/// Checks that a node or client backs off when its connection attempts keep failing. Counts the
/// attempts (dials) between each pair of endpoints.
struct DialChecks: Sendable {
  static let window: UInt64 = 1_000_000_000

  /// Maximum number of connection attempts from one endpoint to another within `window`.
  ///
  /// `worstCaseDials` is the count if every attempt fails immediately, every jitter is minimal, and
  /// the clock runs 50% fast. The limit is twice that, because the back-off restarts if the peer
  /// reappears during the window.
  static let limit = 2 * worstCaseDials

  private static var worstCaseDials: Int {
    let settings = LinkSettings.toNode
    // Two dials need no back-off: the first, and the immediate redial after a stable connection is
    // lost.
    var dials = 2
    var length = settings.shortestBackoff
    var passed = TimeAmount.zero
    while true {
      passed = passed + TimeAmount(nanoseconds: length.nanoseconds / 2)
      guard passed.nanoseconds < window + window / 2 else { return dials }
      dials += 1
      length = min(length * 2, settings.longestBackoff)
    }
  }

  private let endpoints: Int
  /// For each pair of opener and acceptor, a ring buffer of the last `limit` dial times.
  private var dials: [(times: [UInt64], next: Int)]

  init(endpoints: Int) {
    self.endpoints = endpoints
    dials = Array(repeating: ([], 0), count: endpoints * endpoints)
  }

  /// Records a dial. Returns a description of the excessive dial rate, or `nil` if the rate is
  /// allowed.
  mutating func dialed(from opener: Int, to acceptor: Int, time: UInt64) -> String? {
    let at = opener * endpoints + acceptor
    guard dials[at].times.count == Self.limit else {
      dials[at].times.append(time)
      return nil
    }
    let next = dials[at].next
    let earliest = dials[at].times[next]
    dials[at].times[next] = time
    dials[at].next = (next + 1) % Self.limit
    guard time - earliest < Self.window else { return nil }
    return "\(Self.limit + 1) times within \((time - earliest) / 1_000_000) ms"
  }

  /// Clears an endpoint's recorded dials, because a new process starts without back-off state.
  mutating func restarted(_ endpoint: Int) {
    for acceptor in 0..<endpoints { dials[endpoint * endpoints + acceptor] = ([], 0) }
  }
}
