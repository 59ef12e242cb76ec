/// Counts durations in buckets whose bounds double from 62.5 µs to 16.384 s.
package struct LatencyHistogram: Hashable, Sendable {
  private static let firstBound: UInt64 = 62_500
  private static let bounds = 19

  /// The last bucket has no upper bound.
  package private(set) var counts = [UInt64](repeating: 0, count: bounds + 1)
  /// The sum of all durations.
  package private(set) var nanoseconds: UInt64 = 0

  package init() {}

  package mutating func record(nanoseconds duration: UInt64) {
    let multiples = (max(duration, 1) - 1) / Self.firstBound
    counts[min(UInt64.bitWidth - multiples.leadingZeroBitCount, Self.bounds)] += 1
    nanoseconds &+= duration
  }

  /// The inclusive upper bound of a bucket in nanoseconds, or `nil` for the last bucket.
  static func bound(of bucket: Int) -> UInt64? {
    bucket < bounds ? firstBound << UInt64(bucket) : nil
  }
}
