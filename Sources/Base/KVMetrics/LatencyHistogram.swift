/// Counts durations in buckets whose bounds double from 62.5 µs to 16.384 s.
@usableFromInline package struct LatencyHistogram: Hashable, Sendable {
  @inlinable static var firstBound: UInt64 { 62_500 }
  @inlinable static var bounds: Int { 19 }

  /// The last bucket has no upper bound.
  @usableFromInline package internal(set) var counts = [UInt64](repeating: 0, count: bounds + 1)
  /// The sum of all durations.
  @usableFromInline package internal(set) var nanoseconds: UInt64 = 0

  package init() {}

  @inlinable package mutating func record(nanoseconds duration: UInt64) {
    let multiples = (max(duration, 1) - 1) / Self.firstBound
    counts[min(UInt64.bitWidth - multiples.leadingZeroBitCount, Self.bounds)] += 1
    nanoseconds &+= duration
  }

  /// Estimates a quantile in nanoseconds from the counts of the buckets, like `histogram_quantile`
  /// in Prometheus. Returns `nil` if all counts are 0.
  package static func quantile(_ fraction: Double, of counts: [UInt64]) -> UInt64? {
    var rank = fraction * Double(counts.reduce(0, +))
    var lower = UInt64(0)
    guard rank > 0 else { return nil }
    for (bucket, count) in counts.enumerated() {
      guard let upper = bound(of: bucket) else { break }
      if rank <= Double(count) {
        return lower + UInt64(Double(upper - lower) * rank / Double(count))
      }
      rank -= Double(count)
      lower = upper
    }
    return lower
  }

  /// The inclusive upper bound of a bucket in nanoseconds, or `nil` for the last bucket.
  static func bound(of bucket: Int) -> UInt64? {
    bucket < bounds ? firstBound << UInt64(bucket) : nil
  }
}
