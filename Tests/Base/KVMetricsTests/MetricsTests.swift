import Testing

@testable import KVMetrics

@Suite struct MetricsTests {
  private func bucket(of nanoseconds: UInt64) -> Int? {
    var histogram = LatencyHistogram()
    histogram.record(nanoseconds: nanoseconds)
    return histogram.counts.firstIndex(of: 1)
  }

  @Test func aBucketIncludesItsUpperBound() throws {
    let last = LatencyHistogram().counts.count - 1
    for at in 0..<last {
      let bound = try #require(LatencyHistogram.bound(of: at))
      #expect(bucket(of: bound) == at && bucket(of: bound + 1) == at + 1)
    }
    #expect(bucket(of: 0) == 0 && bucket(of: .max) == last)
    #expect(LatencyHistogram.bound(of: last) == nil)
  }

  @Test func labelValuesAreEscaped() {
    var writer = MetricsWriter()
    writer.single("a_total", .counter, "Help.", UInt64.max)
    writer.begin("b", .gauge, "More help.")
    writer.sample(-0.5, [("x", "\"\\\r\né"), ("y", "")])
    #expect(
      writer.text == """
        # HELP kv_a_total Help.
        # TYPE kv_a_total counter
        kv_a_total 18446744073709551615
        # HELP kv_b More help.
        # TYPE kv_b gauge
        kv_b{x="\\"\\\\\r\\né",y=""} -0.5

        """)
  }

  @Test func aHistogramIsCumulativeAndInSeconds() {
    var histogram = LatencyHistogram()
    for milliseconds: UInt64 in [1, 499, 20_000] {
      histogram.record(nanoseconds: milliseconds * 1_000_000)
    }
    var writer = MetricsWriter()
    writer.begin("t_seconds", .histogram, "Help.")
    writer.sample(histogram, [("x", "1")])
    let lines = writer.text.split(separator: "\n")
    for (bound, count) in [("0.0005", 0), ("0.001", 1), ("0.512", 2), ("16.384", 2), ("+Inf", 3)] {
      #expect(lines.contains("kv_t_seconds_bucket{x=\"1\",le=\"\(bound)\"} \(count)"))
    }
    #expect(lines.suffix(2) == [#"kv_t_seconds_sum{x="1"} 20.5"#, #"kv_t_seconds_count{x="1"} 3"#])
  }
}
