/// A concrete linearization of a register's operations, built from the order of cas chains that
/// `ZoneSchedule` chose.
struct ZoneCertificate {
  /// The operation indexes in linearization order.
  private(set) var order: [Int32] = []

  private let history: ZoneHistory
  /// `latestStart[i]` is the latest start time in `order[...i]`. `earliestEnd[i]` is the earliest
  /// end time in `order[i...]`.
  private var latestStart: [UInt64] = []
  private var earliestEnd: [UInt64] = []
  /// `value[i]` is the register's value just before operation `order[i]`. The last entry is the
  /// final value.
  private var value: [Int32] = []
  /// For each value, the index in `order` of the operation that replaced it, or -1. The index does
  /// not count failed compare-and-sets, which are inserted later.
  private var replacedAt: [Int32] = []

  /// Returns `nil` if a failed cas cannot be placed anywhere in the order.
  init?(
    _ history: ZoneHistory, _ chains: ZoneChains, _ schedule: ZoneSchedule, byStart: [Int32]
  ) {
    self.history = history
    order.reserveCapacity(history.operations.count)
    putBlocks(chains, schedule, byStart)
    guard history.mismatchCount > 0 else { return }
    measure()
    guard placeMismatches(byStart) else { return nil }
  }

  private mutating func putBlocks(
    _ chains: ZoneChains, _ schedule: ZoneSchedule, _ byStart: [Int32]
  ) {
    var readsFrom = [Int32](repeating: 0, count: chains.valuesByRank.count + 1)
    for operation in history.operations where operation.kind == .read {
      readsFrom[Int(chains.rank[Int(operation.value)]) + 1] += 1
    }
    for rank in 1..<readsFrom.count { readsFrom[rank] += readsFrom[rank - 1] }
    var reads = [Int32](repeating: 0, count: Int(readsFrom[chains.valuesByRank.count]))
    var fill = readsFrom
    for position in byStart where history.operations[Int(position)].kind == .read {
      let rank = Int(chains.rank[Int(history.operations[Int(position)].value)])
      reads[Int(fill[rank])] = position
      fill[rank] += 1
    }
    for item in schedule.order {
      guard item >= 0 else {
        order.append(~item)
        continue
      }
      for rank in Int(chains.firstRank[Int(item)])..<Int(chains.firstRank[Int(item) + 1]) {
        let installer = chains.writer[Int(chains.valuesByRank[rank])]
        if installer >= 0 { order.append(installer) }
        for read in readsFrom[rank]..<readsFrom[rank + 1] { order.append(reads[Int(read)]) }
      }
    }
  }

  private mutating func measure() {
    let count = order.count
    latestStart = Array(repeating: 0, count: count)
    earliestEnd = Array(repeating: ZoneHistory.never, count: count)
    value = Array(repeating: history.initialValue, count: count + 1)
    replacedAt = Array(repeating: -1, count: history.valueCount)
    var latest: UInt64 = 0
    var state = history.initialValue
    for (index, position) in order.enumerated() {
      let operation = history.operations[Int(position)]
      latest = max(latest, operation.start)
      latestStart[index] = latest
      value[index] = state
      if operation.kind != .read {
        replacedAt[Int(state)] = Int32(index)
        state = operation.value
      }
    }
    value[count] = state
    var earliest = ZoneHistory.never
    for index in order.indices.reversed() {
      earliest = min(earliest, history.operations[Int(order[index])].end)
      earliestEnd[index] = earliest
    }
  }

  /// Inserts the failed compare-and-sets into `order`, in order of start time. Each goes to the
  /// earliest point that respects real time and at which the register does not hold the expected
  /// value. This greedy choice leaves the most room for the later ones. Returns false if one cannot
  /// be inserted.
  private mutating func placeMismatches(_ byStart: [Int32]) -> Bool {
    let mismatches = byStart.filter { history.operations[Int($0)].kind == .mismatch }
    let byEnd = ZoneSort.sorted((0..<Int32(mismatches.count)).map { $0 }) {
      history.operations[Int(mismatches[Int($0)])].end
    }
    var gaps = [Int32](repeating: 0, count: mismatches.count)
    var ended = 0
    // Two lower bounds on the insertion index, because a failed cas must follow everything that
    // ended before it started. `lowest` accounts for the other failed compare-and-sets, and `low`
    // for the operations already in `order`.
    var lowest = 0
    var low = 0
    for (index, position) in mismatches.enumerated() {
      let operation = history.operations[Int(position)]
      while ended < byEnd.count,
        history.operations[Int(mismatches[Int(byEnd[ended])])].end < operation.start
      {
        lowest = max(lowest, Int(gaps[Int(byEnd[ended])]))
        ended += 1
      }
      while low < order.count && earliestEnd[low] < operation.start { low += 1 }
      var gap = max(low, lowest)
      if value[gap] == operation.value {
        let replaced = Int(replacedAt[Int(operation.value)])
        guard replaced >= gap else { return false }
        gap = replaced + 1
      }
      guard gap == 0 || latestStart[gap - 1] <= operation.end else { return false }
      gaps[index] = Int32(gap)
    }
    merge(mismatches, gaps)
    return true
  }

  private mutating func merge(_ mismatches: [Int32], _ gaps: [Int32]) {
    let byGap = ZoneSort.sorted((0..<Int32(mismatches.count)).map { $0 }) {
      UInt64(gaps[Int($0)])
    }
    var merged: [Int32] = []
    merged.reserveCapacity(history.operations.count)
    var next = 0
    for gap in 0...order.count {
      while next < byGap.count && gaps[Int(byGap[next])] == gap {
        merged.append(mismatches[Int(byGap[next])])
        next += 1
      }
      if gap < order.count { merged.append(order[gap]) }
    }
    order = merged
  }

  /// Verifies a linearization. Every operation with a known outcome must appear exactly once, the
  /// order must respect real time, and replaying it on a register must reproduce every result.
  /// Works on the original operations, so that a bug in building the order cannot cause a false
  /// pass.
  static func explains(
    _ steps: [LinearizabilityStep], order: [Int32], initial: Int64
  ) -> Bool {
    var isPlaced = Array(repeating: false, count: steps.count)
    var latestStart: UInt64 = 0
    var state = initial
    for position in order {
      let step = steps[Int(position)]
      guard !isPlaced[Int(position)] else { return false }
      isPlaced[Int(position)] = true
      if let end = step.end, end < latestStart { return false }
      latestStart = max(latestStart, step.start)
      guard let next = step.next(after: state) else { return false }
      state = next
    }
    for position in steps.indices where !isPlaced[position] && steps[position].end != nil {
      return false
    }
    return true
  }
}
