package import KVBase
package import KVMetrics

/// A copy of the request counters, which another thread can render.
package struct RequestMetrics: Sendable {
  let counters: RequestCounters
  let recent: RecentRequests
  let inFlight: Int
  let slowCount: UInt64

  /// The requests of each recent second. docs/operating/dashboard.md describes the JSON.
  package func recentSeconds(now: Instant) -> JSON {
    var recent = recent
    if now >= recent.end { recent.close(counters.totals, now: now) }
    return .object(["seconds": recent.json])
  }

  package func write(to writer: inout MetricsWriter) {
    counters.write(to: &writer)
    writer.single("requests_in_flight", .gauge, "Client requests without a reply.", inFlight)
    writer.single(
      "slow_requests_total", .counter, "Client requests that took --slow-request or longer.",
      slowCount)
  }
}
