/// Returns the rank, counted from 1, of the quantile `share` (0 to 1) among `count` sorted values.
/// By this nearest-rank definition, a quantile is always one of the values.
package func nearestRank(_ share: Double, among count: Int) -> Int {
  max(1, min(count, Int((Double(count) * share).rounded(.up))))
}

extension Array {
  /// Returns the quantile `share` (0 to 1) of this sorted array, or `nil` if it is empty.
  package func quantile(_ share: Double) -> Element? {
    isEmpty ? nil : self[nearestRank(share, among: count) - 1]
  }
}
