import KVBase
import KVWire

/// Generates the operations on counters and sets, at all levels.
///
/// The nth increment of a counter adds or subtracts 4^n, so the digits of a value show how often
/// each increment has counted. A new counter takes its place when 64 bits are used up. Some keys
/// are busy, so that their writes overlap. Others are quiet, so that they live through many rounds.
struct MergeableWorkload: Sendable {
  private static let incrementsPerCounter: Int = 31
  private static let setLifeNanoseconds: UInt64 = 2_000_000_000

  /// If set, there is only one counter, which is never deleted, and its last increment waits until
  /// this time. For tests of a counter's size.
  var quietUntil: UInt64?
  /// Every key that an operation has used, in the order of first use.
  private(set) var keys: [String] = []
  /// The counters in use, from the busiest to the quietest.
  private var counters: [(number: Int, increments: Int)] = (0..<4).map { ($0, 0) }
  /// A counter that has had its last increment, and is deleted so that it must be purged.
  private var retired: String?

  mutating func next(in policy: ConflictPolicy, time: UInt64, random: inout SeededRandom)
    -> PlannedOperation
  {
    let draw: UInt64 = random.below(12)
    let level: Consistency = draw == 0 ? .all : draw < 6 ? .quorum : .one
    if retired != nil, random.chance(1, in: 8), let key: String = retired.take() {
      return PlannedOperation(kind: .delete, key: key, level: level)
    }
    let slot: Int =
      quietUntil != nil ? 0 : min(random.next().trailingZeroBitCount, counters.count - 1)
    var operation: PlannedOperation =
      policy == .counter ? counterWrite(slot, &random) : setWrite(slot, time: time, &random)
    if !keys.contains(operation.key) { keys.append(operation.key) }
    let reserved: Int = quietUntil.map { time < $0 ? 1 : 0 } ?? 0
    let isFull: Bool = counters[slot].increments + reserved == Self.incrementsPerCounter
    guard isFull || random.chance(1, in: 3) else {
      if case .add = operation.kind { countIncrement(slot, of: operation.key) }
      operation.level = level
      return operation
    }
    if random.chance(1, in: 4) { operation.key = keys[Int(random.below(UInt64(keys.count)))] }
    operation.kind = .read(level)
    operation.readMethod = [.get, .get, .get, .scan, .scan, .multiGet][Int(random.below(6))]
    return operation
  }

  /// A delete destroys the evidence of earlier mistakes, so every third counter has none.
  private func counterWrite(_ slot: Int, _ random: inout SeededRandom) -> PlannedOperation {
    let (number, increments) = counters[slot]
    let key: String = "c\(number / 4)-\(number % 4)"
    if random.chance([0, 1, 4][number % 3], in: 10) {
      return PlannedOperation(kind: .delete, key: key)
    }
    let amount: Int64 = 1 << (2 * increments)
    return PlannedOperation(kind: .add(random.chance(1, in: 2) ? amount : -amount), key: key)
  }

  private mutating func countIncrement(_ slot: Int, of key: String) {
    counters[slot].increments += 1
    guard counters[slot].increments == Self.incrementsPerCounter, quietUntil == nil else { return }
    if counters[slot].number % 3 == 1 { retired = key }
    counters[slot] = ((counters.map(\.number).max() ?? 0) + 1, 0)
  }

  /// The key is that of a `SetRow`. The quietest set stays in use throughout the run.
  private func setWrite(_ slot: Int, time: UInt64, _ random: inout SeededRandom) -> PlannedOperation
  {
    let period: UInt64 = slot == counters.count - 1 ? 0 : time / Self.setLifeNanoseconds
    let key: String = "s\(period)-\(slot)\0\(random.below(4))"
    return PlannedOperation(kind: random.chance(1, in: 2) ? .write("") : .delete, key: key)
  }
}
