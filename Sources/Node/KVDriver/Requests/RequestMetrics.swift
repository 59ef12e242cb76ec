package import KVBase
package import KVMetrics

/// A copy of the request counters, which another thread can render.
package struct RequestMetrics: Sendable {
  let counters: RequestCounters
  let recent: RecentRequests
  let inFlight: Int
  let slowCount: UInt64
  var waiting: Int = 0
  var shedCount: UInt64 = 0

  /// The requests of each recent second. docs/operating/dashboard.md describes the JSON.
  package func recentSeconds(now: Instant) -> JSON {
    var recent = recent
    if now >= recent.end { recent.close(counters.totals, now: now) }
    return .object(["seconds": recent.json])
  }

  package func write(to writer: inout MetricsWriter) {
    counters.write(to: &writer)
    writer.single("requests_in_flight", .gauge, "Client requests without a reply.", inFlight)
    writer.single("requests_waiting", .gauge, "Client requests that wait to start.", waiting)
    writer.single(
      "requests_shed_total", .counter, "Client requests that the request queue refused.", shedCount)
    writer.single(
      "slow_requests_total", .counter, "Client requests that took --slow-request or longer.",
      slowCount)
  }
}
