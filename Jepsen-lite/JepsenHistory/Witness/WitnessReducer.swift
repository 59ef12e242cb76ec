/// Shrinks a set of operations that contains a violation, until no single operation can be dropped
/// or a limit is reached.
///
/// The caller supplies the test `isViolated`. It must report whether the remaining operations are a
/// violation on their own, assuming that nothing is known about the dropped ones.
package struct WitnessReducer {
  package struct Reduction: Sendable {
    /// The kept operations, in ascending order of index.
    package var positions: [Int]
    /// True if the witness is known to be minimal: dropping any single operation removes the
    /// violation. False if a limit was reached or a test was inconclusive.
    package var isIrreducible: Bool
    var checks: Int
  }

  /// Limit on the total number of operations passed to `isViolated`, summed over all calls.
  var maximumWork = 20_000_000
  var maximumChecks = 20_000

  private var work = 0
  private var checks = 0

  package init(maximumWork: Int = 20_000_000, maximumChecks: Int = 20_000) {
    self.maximumWork = maximumWork
    self.maximumChecks = maximumChecks
  }

  /// Finds a prefix of `candidates` that contains a violation and shrinks it, dropping large chunks
  /// first and single operations last. `candidates` must be sorted with the most suspicious first.
  /// Returns `nil` if no violation is confirmed even with all candidates, or if a limit is reached
  /// before one is confirmed.
  package mutating func reduce(
    _ candidates: [Int], firstSize: Int = 16, isViolated: ([Int]) -> Bool?
  ) -> Reduction? {
    work = 0
    checks = 0
    var size = min(max(1, firstSize), candidates.count)
    while true {
      guard size > 0, hasBudget else { return nil }
      let beginning = candidates[..<size].sorted()
      if test(beginning, isViolated) == true { return shrink(beginning, isViolated) }
      if size == candidates.count { return nil }
      size = min(size * 4, candidates.count)
    }
  }

  /// Removes from `kept` as many of the operations in `units` as possible while preserving the
  /// violation. Tries them all at once, then each half recursively. An operation found to be needed
  /// is never retried, because it is still needed after others are removed. Returns false if a test
  /// was inconclusive or a limit was reached.
  mutating func drop(
    _ units: ArraySlice<Int>, from kept: inout [Int], isKnownNeeded: Bool = false,
    isViolated: ([Int]) -> Bool?
  ) -> Bool {
    guard !units.isEmpty else { return true }
    guard hasBudget else { return false }
    if isKnownNeeded && units.count == 1 { return true }
    if !isKnownNeeded {
      let dropped = Set(units)
      let remaining = kept.filter { !dropped.contains($0) }
      let answer = remaining.isEmpty ? false : test(remaining, isViolated)
      if answer == true {
        kept = remaining
        return true
      }
      if units.count == 1 { return answer == false }
    }
    let middle = units.startIndex + units.count / 2
    let before = kept.count
    let isSure = drop(units[middle...], from: &kept, isViolated: isViolated)
    // Dropping both halves together has already failed. So if the whole second half was dropped, at
    // least one operation of the first half is needed.
    let isGone = isSure && before - kept.count == units.endIndex - middle
    return drop(
      units[..<middle], from: &kept, isKnownNeeded: isGone && isSure, isViolated: isViolated)
      && isSure
  }

  private var hasBudget: Bool { checks < maximumChecks && work < maximumWork }

  private mutating func test(_ positions: [Int], _ isViolated: ([Int]) -> Bool?) -> Bool? {
    checks += 1
    work += positions.count
    return isViolated(positions)
  }

  private mutating func shrink(_ violated: [Int], _ isViolated: ([Int]) -> Bool?) -> Reduction {
    var kept = violated
    var size = max(1, kept.count / 2)
    while true {
      var hasDropped = false
      var isSure = true
      // Drop from the end first, because later operations usually depend on earlier ones.
      var end = kept.count
      while end > 0 {
        guard hasBudget else {
          return Reduction(positions: kept, isIrreducible: false, checks: checks)
        }
        let start = max(0, end - size)
        let remaining = Array(kept[..<start] + kept[end...])
        switch remaining.isEmpty ? false : test(remaining, isViolated) {
        case true?:
          kept = remaining
          hasDropped = true
        case false?: break
        case nil: isSure = false
        }
        end = start
      }
      if size == 1 && !hasDropped {
        return Reduction(positions: kept, isIrreducible: isSure, checks: checks)
      }
      if size > 1 { size = max(1, min(size / 2, kept.count / 2)) }
    }
  }
}
