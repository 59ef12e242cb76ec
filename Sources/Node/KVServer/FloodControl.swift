internal import KVBase
internal import KVNodeContract

/// Decides which clients a node stops reading, because refusing their requests would take its time.
///
/// To read all of them slowly would leave only expired requests in their sockets. The node instead
/// reads some connections completely, and lets the others wait for their turn. It pauses only
/// connections that keep sending although they are refused.
struct FloodControl {
  private struct Load {
    var requests: Int = 0
    var refusals: Int = 0

    /// A client that backs off has refusals for only a small share of its requests.
    var isFlood: Bool { refusals >= FloodLimits.connectionRefusals && 4 * refusals >= requests }
  }

  /// The connections that have had a refusal in this period or in the previous one.
  private var loads: [ConnectionID: Load] = [:]
  private var periodEnd: Instant = .zero
  /// The number of consecutive periods with too many refusals, and of those without a backlog.
  private var floodedPeriods: Int = 0
  private var quietPeriods: Int = 0
  /// In the order of their pauses. Each connection has at most one entry.
  private var paused: [(connection: ConnectionID, since: Instant)] = []
  /// The next pause begins with the connection after this one.
  private var lastPaused: ConnectionID = ConnectionID(0)

  @inline(__always) mutating func count(requests: Int, of connection: ConnectionID) {
    if !loads.isEmpty { loads[connection]?.requests += requests }
  }

  mutating func count(refusals: Int, of connection: ConnectionID) {
    loads[connection, default: Load()].refusals += refusals
  }

  /// Returns the connections whose pauses start and end. `hasBacklog` is whether requests wait.
  mutating func tick(hasBacklog: Bool, now: Instant) -> (
    paused: [ConnectionID], released: [ConnectionID]
  ) {
    guard now >= periodEnd, !loads.isEmpty || !paused.isEmpty else { return ([], []) }
    periodEnd = now + FloodLimits.period
    let refusals: Int = loads.values.reduce(0) { $0 + $1.refusals }
    floodedPeriods = refusals > FloodLimits.nodeRefusals ? floodedPeriods + 1 : 0
    quietPeriods = hasBacklog || floodedPeriods > 0 ? 0 : quietPeriods + 1
    let isFlooded: Bool = floodedPeriods >= (paused.isEmpty ? FloodLimits.toleratedPeriods : 1)
    let chosen: [ConnectionID] = isFlooded ? choose(excess: refusals) : []
    let released: [ConnectionID] = release(now: now)
    paused += chosen.map { ($0, now) }
    loads = loads.filter { $0.value.refusals > 0 }.mapValues { _ in Load() }
    return (chosen, released)
  }

  /// A connection stays if the node would lack work without it, unless few of its requests start.
  private mutating func choose(excess: Int) -> [ConnectionID] {
    let waiting = Set(paused.map(\.connection))
    let first: UInt64 = lastPaused.rawValue + 1
    let causes: [(key: ConnectionID, value: Load)] = loads.filter {
      $0.value.isFlood && !waiting.contains($0.key)
    }.sorted { $0.key.rawValue &- first < $1.key.rawValue &- first }
    var rest: Int = excess
    var chosen: [ConnectionID] = []
    for (connection, load) in causes {
      // The refusals of a period can concern the requests of an earlier one.
      let requests: Int = max(load.requests, load.refusals)
      guard 4 * requests <= 5 * rest else { continue }
      rest -= requests
      chosen.append(connection)
    }
    lastPaused = chosen.last ?? lastPaused
    return chosen
  }

  /// Each quiet period releases twice as many connections as the one before.
  private mutating func release(now: Instant) -> [ConnectionID] {
    let due: Int = paused.count { now - $0.since >= FloodLimits.pause.lowerBound }
    let overdue: Int = paused.count { now - $0.since >= FloodLimits.pause.upperBound }
    let wanted: Int = quietPeriods > 0 ? 1 << min(quietPeriods - 1, 16) : 0
    let count: Int = min(paused.count, max(wanted, overdue, min(due, 1 + paused.count / 8)))
    defer { paused.removeFirst(count) }
    return paused.prefix(count).map(\.connection)
  }
}

/// The limits of `FloodControl`. Counts apply to one `period`.
enum FloodLimits {
  static var period: TimeAmount { .milliseconds(50) }
  /// Pauses start once a node has exceeded this number of refusals for `toleratedPeriods`.
  static var nodeRefusals: Int { 1000 }
  static var toleratedPeriods: Int { 5 }
  /// A connection with fewer refusals is never paused.
  static var connectionRefusals: Int { 50 }
  /// While the flood continues, the pauses end gradually within these times.
  static var pause: ClosedRange<TimeAmount> { .milliseconds(1200) ... .milliseconds(1800) }
  /// A connection with this many unread bytes at the end of its pause is closed instead. Its client
  /// may hold megabytes of further requests, whose age the node could not see.
  static var backlogBytes: Int { 64 << 10 }
}
