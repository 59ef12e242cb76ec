internal import KVBase
internal import KVMetrics
internal import KVNodeContract

/// The requests of each recent second, for the charts of the dashboard. The first event loop
/// iteration after a second closes it, so no timer is needed.
struct RecentRequests {
  /// Counts of requests, by the names in `series` and by the buckets of `LatencyHistogram`.
  struct Totals: Equatable {
    var requests = SIMD8<UInt64>()
    var latencies = SIMD32<UInt64>()

    /// The position in `requests`, or `nil` for operations that the dashboard itself can cause.
    static func position(of operation: RequestArrival.Operation) -> Int? {
      switch operation {
      case .get: 0
      case .put: 1
      case .delete: 2
      case .scan: 3
      case .multiGet, .add, .append, .transaction, .watch, .saga, .unknown: 4
      case .map, .status, .health, .sagaRead, .endSession, .admin: nil
      }
    }

    static var errors: Int { 5 }
  }

  private static let series = ["get", "put", "delete", "scan", "other", "errors"]
  private static var keptSeconds: UInt64 { 300 }
  private static var second: TimeAmount { .seconds(1) }

  /// Seconds without requests are left out.
  private var closed = RingQueue<(number: UInt64, totals: Totals)>(limit: Int(keptSeconds))
  private var earlier = Totals()
  private var start: Instant?
  private var current: UInt64 = 0
  /// From this time on, `close` must be called before another request is counted.
  private(set) var end = Instant.zero

  /// `totals` has all requests since the start of the node.
  @inline(never) mutating func close(_ totals: Totals, now: Instant) {
    if totals != earlier {
      if closed.isFull { _ = closed.popFirst() }
      let added = Totals(
        requests: totals.requests &- earlier.requests,
        latencies: totals.latencies &- earlier.latencies)
      closed.append((current, added))
    }
    let start = start ?? now
    current = (now - start).nanoseconds / Self.second.nanoseconds
    earlier = totals
    self.start = start
    end = start + Self.second * (current + 1)
  }

  /// One object for each closed second, oldest first.
  var json: JSON {
    let first = current - min(current, Self.keptSeconds)
    var seconds = [Totals](repeating: Totals(), count: Int(current - first))
    for at in 0..<closed.count where closed[at].number >= first {
      seconds[Int(closed[at].number - first)] = closed[at].totals
    }
    return .array(seconds.map(Self.json))
  }

  private static func json(_ totals: Totals) -> JSON {
    var members = series.indices.map { JSON.Member(series[$0], .unsigned(totals.requests[$0])) }
    let counts = totals.latencies.indices.map { totals.latencies[$0] }
    for (name, fraction) in [("p50_us", 0.5), ("p99_us", 0.99)] {
      let nanoseconds = LatencyHistogram.quantile(fraction, of: counts)
      members.append(JSON.Member(name, nanoseconds.map { .unsigned($0 / 1000) } ?? .null))
    }
    return .object(members)
  }
}
