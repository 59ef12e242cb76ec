internal import KVBase
internal import KVMetrics
internal import KVNodeContract
internal import KVWire

/// Counts the requests that have ended, by operation and consistency level.
struct RequestCounters {
  private struct Series {
    let operation: RequestArrival.Operation
    let labels: MetricsWriter.Labels
    var results = [UInt64](repeating: 0, count: RequestResult.Kind.allCases.count)
    var errors = [UInt64](repeating: 0, count: StatusCode.allCases.count)
    var latency = LatencyHistogram()

    mutating func count(_ result: RequestResult, _ duration: TimeAmount?) {
      results[Int(result.kind.rawValue)] += 1
      if case .error = result.kind { errors[Int(result.code.rawValue)] += 1 }
      if let duration { latency.record(nanoseconds: duration.nanoseconds) }
    }
  }

  /// The raw values of `Consistency`, and 0 for a request without a level.
  private static var levels: Int { 7 }

  /// A series exists from its first request on.
  private var series: [Series] = []
  /// The position in `series` of each combination of operation and level, or -1.
  private var positions = [Int16](
    repeating: -1, count: RequestArrival.Operation.allCases.count * levels)

  /// `duration` is `nil` for a watch and for a request that was not tracked.
  @inline(__always) mutating func count(
    _ request: RequestArrival, _ result: RequestResult, _ duration: TimeAmount?
  ) {
    let key = Int(request.operation.rawValue) * Self.levels + Int(request.level?.rawValue ?? 0)
    if positions[key] < 0 { addSeries(request.operation, request.level, key: key) }
    series[Int(positions[key])].count(result, duration)
  }

  @inline(never) private mutating func addSeries(
    _ operation: RequestArrival.Operation, _ level: Consistency?, key: Int
  ) {
    positions[key] = Int16(series.count)
    let names = (RequestArrival.name(of: operation), RequestArrival.name(of: level))
    series.append(
      Series(operation: operation, labels: [("operation", names.0), ("level", names.1)]))
  }

  var totals: RecentRequests.Totals {
    var totals = RecentRequests.Totals()
    for one in series {
      guard let position = RecentRequests.Totals.position(of: one.operation) else { continue }
      totals.requests[position] += one.results.reduce(0, +)
      totals.requests[RecentRequests.Totals.errors] += one.errors.reduce(0, +)
      for (bucket, count) in one.latency.counts.enumerated() { totals.latencies[bucket] += count }
    }
    return totals
  }

  func write(to writer: inout MetricsWriter) {
    writer.begin("requests_total", .counter, "Client requests that have ended, with any result.")
    for one in series { writer.sample(one.results.reduce(0, +), one.labels) }
    writer.begin("request_results_total", .counter, "Client requests by result.")
    for one in series {
      for (kind, count) in zip(RequestResult.Kind.allCases, one.results) {
        writer.sample(count, one.labels + [("result", kind.name)])
      }
    }
    writer.begin("request_errors_total", .counter, "Client requests that failed, by status code.")
    for one in series {
      for (code, count) in zip(StatusCode.allCases, one.errors) where count > 0 {
        writer.sample(count, one.labels + [("code", RequestResult.label("\(code)"))])
      }
    }
    writer.begin(
      "request_duration_seconds", .histogram, "Time from the arrival of a request to its reply.")
    for one in series { writer.sample(one.latency, one.labels) }
  }
}
