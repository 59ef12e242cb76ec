/// Determines which writes took effect, and links values into chains by successful
/// compare-and-sets.
///
/// Each value has one writer, so observing a value proves that its writer took effect. A read
/// observes its result, and a cas that took effect observes its expected value. The algorithm
/// follows this relation backwards from the known outcomes. The remaining unknown operations are
/// "spares". Omitting one changes no result, because its value is never observed.
///
/// It is a violation if a value was observed but never written, if two cas operations replaced the
/// same value, or if cas operations form a cycle.
///
/// If a cas replaced `v` by `w`, no other write can come between the two values, because `v` would
/// never return. Effective cas operations therefore link values into chains. A "block" consists of
/// a chain's first write, the reads of that value in any order, the cas to the second value, its
/// reads, and so on.
///
/// In every linearization, each block is contiguous and has this sequence. Only failed
/// compare-and-sets can come between its operations. Conversely, a register can execute the blocks
/// in any order that starts with the initial block. Only real time remains to be checked.
///
/// A value's "rank" is its index when all chains are concatenated.
struct ZoneChains {
  static let none: Int32 = -1
  static let initial: Int32 = -2

  /// For each value, the index of the write or cas that wrote it. `initial` for the initial value,
  /// and `none` if the value was never written.
  private(set) var writer: [Int32]
  /// For each value, the index of the successful cas that replaced it, or `none`.
  private(set) var successor: [Int32]
  /// For each value, its index in `valuesByRank`, or `none` if the register is not known to have
  /// held it.
  private(set) var rank: [Int32]
  /// All values that the register is known to have held, grouped into cas chains. Within a chain,
  /// each value replaced the one before it.
  private(set) var valuesByRank: [Int32] = []
  private(set) var firstRank: [Int32] = []
  /// For each entry of `valuesByRank`, the number of the cas chain (block) that contains it.
  private(set) var blockOfRank: [Int32] = []

  var blockCount: Int { firstRank.count - 1 }

  init(_ history: ZoneHistory) throws(ZoneEnd) {
    writer = Array(repeating: Self.none, count: history.valueCount)
    successor = writer
    rank = writer
    try findWriters(history)
    let isObserved = try findEffective(history)
    try layOut(history, isObserved)
  }

  func isLastOfBlock(_ rank: Int) -> Bool {
    rank + 1 == valuesByRank.count || blockOfRank[rank + 1] != blockOfRank[rank]
  }

  private mutating func findWriters(_ history: ZoneHistory) throws(ZoneEnd) {
    writer[Int(history.initialValue)] = Self.initial
    for position in history.operations.indices {
      let operation = history.operations[position]
      guard operation.kind == .write || operation.kind == .cas else { continue }
      guard writer[Int(operation.value)] == Self.none else {
        throw .notApplicable("the zone algorithm needs unique values, but one was written twice")
      }
      writer[Int(operation.value)] = Int32(position)
    }
  }

  /// Returns, for each value, whether it was observed. A write or cas with an unknown outcome took
  /// effect if its value was observed by a read, or by a cas that itself took effect.
  private mutating func findEffective(_ history: ZoneHistory) throws(ZoneEnd) -> [Bool] {
    var isObserved = Array(repeating: false, count: history.valueCount)
    var open: [Int32] = []
    for position in history.operations.indices {
      let operation = history.operations[position]
      switch operation.kind {
      case .read:
        let value = Int(operation.value)
        if writer[value] == Self.none {
          throw .violated(ZoneContradiction(kind: .neverWritten(position), positions: [position]))
        }
        if !isObserved[value] {
          isObserved[value] = true
          open.append(operation.value)
        }
      case .cas where !operation.isUnknown:
        try replace(operation.expected, Int32(position), history)
        if !isObserved[Int(operation.expected)] {
          isObserved[Int(operation.expected)] = true
          open.append(operation.expected)
        }
      case .cas, .write, .mismatch, .nothing: break
      }
    }
    while let value = open.popLast() {
      let position = writer[Int(value)]
      guard position >= 0 else { continue }
      let operation = history.operations[Int(position)]
      guard operation.kind == .cas, operation.isUnknown else { continue }
      try replace(operation.expected, position, history)
      if !isObserved[Int(operation.expected)] {
        isObserved[Int(operation.expected)] = true
        open.append(operation.expected)
      }
    }
    return isObserved
  }

  private mutating func replace(
    _ value: Int32, _ position: Int32, _ history: ZoneHistory
  ) throws(ZoneEnd) {
    if writer[Int(value)] == Self.none {
      throw .violated(
        ZoneContradiction(
          kind: .neverWritten(Int(position)),
          positions: ZoneProof.withObservers([Int(position)], history)))
    }
    if successor[Int(value)] != Self.none {
      let first = Int(successor[Int(value)])
      throw .violated(
        ZoneContradiction(
          kind: .replacedTwice(first, Int(position)),
          positions: ZoneProof.withObservers([first, Int(position)], history)))
    }
    successor[Int(value)] = position
  }

  private mutating func layOut(_ history: ZoneHistory, _ isObserved: [Bool]) throws(ZoneEnd) {
    valuesByRank.reserveCapacity(history.valueCount)
    blockOfRank.reserveCapacity(history.valueCount)
    var effective = 1
    addBlock(from: history.initialValue, history)
    for position in history.operations.indices {
      let operation = history.operations[position]
      guard operation.kind == .write || operation.kind == .cas else { continue }
      guard !operation.isUnknown || isObserved[Int(operation.value)] else { continue }
      effective += 1
      if operation.kind == .write { addBlock(from: operation.value, history) }
    }
    firstRank.append(Int32(valuesByRank.count))
    if valuesByRank.count < effective { try rejectCycle(history, isObserved) }
  }

  private mutating func addBlock(from value: Int32, _ history: ZoneHistory) {
    let block = Int32(firstRank.count)
    firstRank.append(Int32(valuesByRank.count))
    var value = value
    while true {
      rank[Int(value)] = Int32(valuesByRank.count)
      valuesByRank.append(value)
      blockOfRank.append(block)
      guard successor[Int(value)] != Self.none else { return }
      value = history.operations[Int(successor[Int(value)])].value
    }
  }

  /// Throws a violation if a successful cas belongs to no chain that starts with a write or the
  /// initial value. Such compare-and-sets form a cycle, in which each expects the value written by
  /// another.
  private func rejectCycle(_ history: ZoneHistory, _ isObserved: [Bool]) throws(ZoneEnd) {
    for position in history.operations.indices {
      let operation = history.operations[position]
      guard operation.kind == .cas, rank[Int(operation.value)] == Self.none,
        !operation.isUnknown || isObserved[Int(operation.value)]
      else { continue }
      var cycle: [Int] = []
      var value = operation.value
      repeat {
        let next = Int(successor[Int(value)])
        cycle.append(next)
        value = history.operations[next].value
      } while value != operation.value
      throw .violated(
        ZoneContradiction(
          kind: .cycle(cycle), positions: ZoneProof.withObservers(cycle, history)))
    }
  }
}
