/// A fast bounds check for counters that runs before the search.
///
/// Every value read must lie between two bounds. Both include all adds that ended before the read
/// started. Among the other adds that may have taken effect, the lower bound includes the negative
/// ones and the upper bound the positive ones. The same bounds apply to the sum that an add
/// returns, which includes that add itself.
enum CounterBounds {
  /// Finds the first operation that observed a sum outside its bounds. `step` is that operation's
  /// index in `steps`. `cause` lists that index and the indexes of the adds that determine the
  /// violated bound.
  static func violation(
    _ steps: [LinearizabilityStep], initial: Int64
  ) -> (step: Int, cause: [Int])? {
    /// All adds sorted by start, and adds with a known outcome sorted by end. Prefix sums of both
    /// lists are computed below.
    var started: [(time: UInt64, delta: Int64, step: Int)] = []
    var ended: [(time: UInt64, delta: Int64, step: Int)] = []
    for (number, step) in steps.enumerated() {
      let delta: Int64
      switch step.action {
      case .add(let amount), .addReturning(let amount, _): delta = amount
      default: continue
      }
      started.append((step.start, delta, number))
      if let end = step.end { ended.append((end, delta, number)) }
    }
    started.sort { ($0.time, $0.step) < ($1.time, $1.step) }
    ended.sort { ($0.time, $0.step) < ($1.time, $1.step) }
    let begunUp = sums(started) { max($0, 0) }
    let begunDown = sums(started) { min($0, 0) }
    let endedUp = sums(ended) { max($0, 0) }
    let endedDown = sums(ended) { min($0, 0) }
    for (number, step) in steps.enumerated() {
      guard let end = step.end else { continue }
      let seen: Int64
      switch step.action {
      case .read(let value): seen = value
      case .addReturning(_, let sum): seen = sum
      default: continue
      }
      let must = ended.countSorted { $0.time < step.start }
      let may = started.countSorted { $0.time <= end }
      var low = Int128(initial) + endedUp[must] + begunDown[may]
      var high = Int128(initial) + endedDown[must] + begunUp[may]
      if case .addReturning(let delta, _) = step.action {
        // The bounds above count this add as only possibly applied, but the sum that it returned
        // certainly includes it.
        if delta > 0 { low += Int128(delta) } else { high += Int128(delta) }
      }
      // A counter that overflows 64 bits may wrap around, so leave this operation to the search.
      guard low >= Int128(Int64.min), high <= Int128(Int64.max) else { continue }
      if Int128(seen) < low || Int128(seen) > high {
        let (rising, falling) =
          Int128(seen) < low ? (ended[..<must], started[..<may]) : (started[..<may], ended[..<must])
        var cause: Set<Int> = [number]
        for add in rising where add.delta > 0 { cause.insert(add.step) }
        for add in falling where add.delta < 0 { cause.insert(add.step) }
        return (number, cause.sorted())
      }
    }
    return nil
  }

  private static func sums(
    _ adds: [(time: UInt64, delta: Int64, step: Int)], _ part: (Int64) -> Int64
  ) -> [Int128] {
    var sums: [Int128] = [0]
    sums.reserveCapacity(adds.count + 1)
    for add in adds { sums.append(sums[sums.count - 1] + Int128(part(add.delta))) }
    return sums
  }

  /// Returns true if a sum observed in `part` cannot be reached from the initial value or from an
  /// earlier observed sum. `initial` is `nil` if the initial value is unknown. If `part` has more
  /// than `maximumSums` observed sums, skips the check and returns false.
  static func isViolated(
    in part: [SearchSpace.Input], _ model: StepModel, initial: Int64?
  ) -> Bool {
    let sums = part.filter { !$0.isOptional && model.needed(by: Int($0.action)) != nil }
      .sorted { ($0.end ?? .max) < ($1.end ?? .max) }
    guard sums.count <= maximumSums else { return false }
    for late in sums {
      guard let end = late.end, let found = model.needed(by: Int(late.action)) else { continue }
      if let initial {
        let (low, high) = added(in: part, model, after: nil, late, end)
        if found &- initial < low || found &- initial > high { return true }
      }
      for early in sums where (early.end ?? .max) < late.start {
        guard let before = model.needed(by: Int(early.action)) else { continue }
        let left = model.actions[Int(early.action)].next(after: before) ?? before
        let (low, high) = added(in: part, model, after: early, late, end)
        if found &- left < low || found &- left > high { return true }
      }
    }
    return false
  }

  private static let maximumSums = 6

  /// Returns the least and the greatest amount that can have been added between the operations
  /// `early` and `late`. If `early` is `nil`, counts from the start of the history.
  private static func added(
    in part: [SearchSpace.Input], _ model: StepModel, after early: SearchSpace.Input?,
    _ late: SearchSpace.Input, _ end: UInt64
  ) -> (low: Int64, high: Int64) {
    var low: Int64 = 0
    var high: Int64 = 0
    for input in part {
      let delta: Int64
      switch model.actions[Int(input.action)] {
      case .add(let amount): delta = amount
      case .addReturning(let amount, _):
        if isSame(input, late) || early.map({ isSame(input, $0) }) == true { continue }
        delta = amount
      default: continue
      }
      guard input.start <= end, (input.end ?? .max) >= (early?.start ?? 0) else { continue }
      let isSure =
        !input.isOptional && (input.end ?? .max) < late.start
        && early.map { input.start > ($0.end ?? .max) } ?? true
      if isSure || delta < 0 { low &+= delta }
      if isSure || delta > 0 { high &+= delta }
    }
    return (low, high)
  }

  private static func isSame(_ one: SearchSpace.Input, _ other: SearchSpace.Input) -> Bool {
    one.action == other.action && one.start == other.start && one.end == other.end
  }
}
