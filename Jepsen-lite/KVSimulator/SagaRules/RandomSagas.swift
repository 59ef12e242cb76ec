import KVBase
import KVCommand
import KVSaga

/// Generates random sagas over a few keys, so that they conflict.
struct RandomSagas {
  private let hotKeys: [Int]
  /// Percentage of compensatable steps that take a lock. Compensatable deletes always take one.
  private let locks: UInt64
  /// Percentage of compensatable additions that specify their own compensation. Such a compensation
  /// is an addition with bounds, so it may be refused.
  private let explicit: UInt64
  private let lowest: Int64
  /// Whether custom compensations may differ from the default ones. Under the rules of
  /// `ClusterVersion.first`, the compensation of an earlier step can erase such a difference.
  private let isInexact: Bool
  /// Whether all sagas are transfers between two counters, which fill the keys in opposite orders.
  private let onlyTransfers: Bool
  /// Whether steps may have conditions, which groups at an old version never receive.
  private let hasConditions: Bool
  private var nextValue = 0

  init(_ random: inout SeededRandom, isInexact: Bool) {
    self.isInexact = isInexact
    hotKeys = Array((0..<6).shuffled(using: &random).prefix(1 + Int(random.below(5))))
    locks = [0, 20, 50, 100][Int(random.below(4))]
    explicit = [20, 20, 90][Int(random.below(3))]
    onlyTransfers = random.chance(1, in: 6)
    hasConditions = isInexact && random.chance(1, in: 3)
    lowest = explicit == 90 ? 45 : 0
  }

  /// Returns key `number`, which belongs to group `number / 2`. Even keys are counters.
  static func key(_ number: Int) -> Bytes { Bytes("key \(number)") }

  func pick(_ random: inout SeededRandom) -> Int {
    hotKeys[Int(random.below(UInt64(hotKeys.count)))]
  }

  /// Generates the steps of one saga. `present` returns the value that sagas currently see at a
  /// key.
  mutating func steps(
    _ random: inout SeededRandom, present: (Bytes) -> Bytes?
  ) -> [SagaOperation] {
    if onlyTransfers { return Self.transfer(&random) }
    if random.chance(1, in: 8) { return Self.numberedOrder(&random) }
    let steps = 2 + Int(random.below(3))
    let pivot = random.chance(1, in: 3) ? steps - 1 : Int(random.below(UInt64(steps)))
    var marked: [Int] = []
    var operations: [SagaOperation] = []
    for step in 0..<steps {
      if step > pivot, marked.isEmpty { break }
      // Steps before the pivot often repeat a key, so that their compensations interact.
      let repeats = step < pivot && step > 0 && random.chance(1, in: 2)
      let key =
        step > pivot || repeats
        ? marked[Int(random.below(UInt64(marked.count)))]
        : pick(&random)
      if step < pivot { marked.append(key) }
      let role: SagaOperation.Role =
        step < pivot ? .compensatable : step == pivot ? .pivot : .retriable
      var operation = operation(key, role, &random, present: present)
      // A step after the pivot must eventually succeed, so use a put instead of a bounded addition.
      if role == .retriable, key.isMultiple(of: 2) {
        operation.mutation = .put(value: Bytes("\(10 + random.below(80))"))
      }
      if random.chance(1, in: 4) { operation.retries = UInt8(1 + random.below(3)) }
      fill(&operation, from: operations, &random)
      operations.append(operation)
    }
    if hasConditions { addConditions(to: &operations, pivot: pivot, &random) }
    if random.chance(1, in: 4) { operations.append(Self.apStep(&random)) }
    for at in operations.indices {
      operations[at].isReplacedLater = operations[(at + 1)...].contains {
        $0.isSameKey(as: operations[at]) && $0.mutation.kind != .add
      }
    }
    return operations
  }

  /// Generates a saga that may have tasks, signals and free writes.
  mutating func stagedSteps(
    _ random: inout SeededRandom, present: (Bytes) -> Bytes?
  ) -> [SagaOperation] {
    let steps = 2 + Int(random.below(5))
    let pivot = Int(random.below(UInt64(steps + 1)))
    let outside: [Int] = (0..<steps).filter { _ in random.chance(2, in: 5) }
    var operations: [SagaOperation] = []
    for step in 0..<steps {
      let role: SagaOperation.Role =
        step < pivot ? .compensatable : step == pivot ? .pivot : .retriable
      if outside.contains(step) {
        operations.append(Self.outsideStep(step, role, &random))
        continue
      }
      let key = pick(&random)
      var operation = operation(key, role, &random, present: present)
      if outside.contains(where: { step < $0 && $0 <= pivot }) {
        makeReversible(&operation, isCounter: key.isMultiple(of: 2), &random, present: present)
      }
      if random.chance(1, in: 4) { operation.retries = 1 }
      fill(&operation, from: operations, &random)
      if let source = outside.last(where: { $0 < step }), operation.mutation.kind == .append {
        let name = Bytes(OutsideWorld.resultField)
        operation.value = SagaValue([.field(step: source, name: name, isEscaped: false)])
      }
      operations.append(operation)
    }
    if pivot < steps, random.chance(1, in: 8) { operations.append(Self.apStep(&random)) }
    let plan = SagaPlan(createdMilliseconds: 0, title: "", steps: operations).withStages
    precondition(plan.problem == nil, "invalid generated saga: \(plan.problem?.text ?? "")")
    return plan.steps
  }

  private static func outsideStep(
    _ number: Int, _ role: SagaOperation.Role, _ random: inout SeededRandom
  ) -> SagaOperation {
    let isTask = random.chance(2, in: 3)
    let hasUndo = isTask && role != .retriable && random.chance(7, in: 8)
    let outside = OutsideStep(
      queue: isTask ? "charges" : nil, undoQueue: hasUndo ? "refunds" : nil,
      results: [OutsideWorld.resultField])
    var step = SagaOperation(outside, named: "step\(number)", in: KeyspaceID(1), role: role)
    if random.chance(2, in: 3) { step.timeoutMilliseconds = UInt32(10 + random.below(2000)) }
    return step
  }

  /// Adapts a step so that it can be compensated without a saved value.
  private func makeReversible(
    _ step: inout SagaOperation, isCounter: Bool, _ random: inout SeededRandom,
    present: (Bytes) -> Bytes?
  ) {
    step.takesLock = false
    if isCounter {
      if step.mutation.kind != .add { step.mutation = .add(delta: 7) }
    } else if step.mutation.kind == .delete || random.chance(1, in: 2) {
      let condition: Condition = present(step.key).map { .ifValue($0) } ?? .ifAbsent
      step.mutation = .put(value: Bytes("value \(nextValue)"), condition: condition)
    } else {
      step.compensation = .mutation(.put(value: Bytes("cancelled \(nextValue)")))
    }
  }

  /// Gives a step a condition, and inserts a check before the pivot.
  private func addConditions(
    to operations: inout [SagaOperation], pivot: Int, _ random: inout SeededRandom
  ) {
    operations[Int(random.below(UInt64(pivot + 1)))].condition = .ifPresent
    // Computed values refer to steps by their positions.
    guard operations.allSatisfy({ $0.value == nil }) else { return }
    var check = SagaOperation(
      KeyspaceID(1), Self.key(pick(&random)), .put(value: Bytes()), role: .compensatable,
      takesLock: random.chance(locks, in: 100))
    check.isCheck = true
    check.condition = random.chance(1, in: 8) ? .ifAbsent : .ifPresent
    operations.insert(check, at: Int(random.below(UInt64(pivot + 1))))
  }

  private mutating func operation(
    _ key: Int, _ role: SagaOperation.Role, _ random: inout SeededRandom,
    present: (Bytes) -> Bytes?
  ) -> SagaOperation {
    let name = Self.key(key)
    let takesLock = role == .compensatable && random.chance(locks, in: 100)
    func make(
      _ mutation: KeyMutation, lock: Bool, _ compensation: SagaOperation.Compensation = .inverse
    ) -> SagaOperation {
      SagaOperation(
        KeyspaceID(1), name, mutation, role: role, takesLock: lock, compensation: compensation)
    }
    nextValue += 1
    if key.isMultiple(of: 2) {
      switch random.below(100) {
      case 0..<70:
        let delta = [-30, -9, -5, 5, 9, 30][Int(random.below(6))] as Int64
        let isExplicit = random.chance(explicit, in: 100) && role == .compensatable
        let back = isInexact && random.chance(1, in: 2) ? 1 - delta : 0 - delta
        // With a bound at the current value, a concurrent change makes the compensation break it.
        let tight = hasConditions ? present(name)?.text.flatMap { Int64($0) } : nil
        let bound = tight.map { min(max($0, 0), 100) }
        let minimum = delta > 0 ? bound ?? 0 : 0
        let maximum = delta < 0 ? bound ?? 100 : 100
        return make(
          .add(delta: delta, minimum: minimum, maximum: maximum), lock: takesLock,
          isExplicit
            ? .mutation(.add(delta: back, minimum: lowest, maximum: 100 - lowest)) : .inverse)
      case 70..<85: return make(.put(value: Bytes("\(10 + random.below(80))")), lock: takesLock)
      default:
        return role == .compensatable
          ? make(.delete(), lock: true) : make(.put(value: "33"), lock: false)
      }
    }
    let value = Bytes("value \(nextValue)")
    if random.chance(1, in: 6) { return make(.append(suffix: value), lock: takesLock) }
    if role == .compensatable, random.chance(1, in: 4) {
      let present = present(name) ?? "none"
      return make(.put(value: value, condition: .ifValue(present)), lock: takesLock)
    }
    if role == .compensatable, random.chance(1, in: 6) { return make(.delete(), lock: true) }
    let isCustom = isInexact && role == .compensatable && random.chance(explicit, in: 200)
    return make(
      .put(value: value), lock: takesLock,
      isCustom ? .mutation(.put(value: Bytes("cancelled \(nextValue)"))) : .inverse)
  }

  /// Occasionally makes a put's value depend on the result of an earlier addition.
  private func fill(
    _ operation: inout SagaOperation, from earlier: [SagaOperation], _ random: inout SeededRandom
  ) {
    // Skip counters (the even keys), whose values must stay numeric.
    guard case .put = operation.mutation, (operation.key.array.last ?? 0) % 2 == 1,
      let counter = earlier.lastIndex(where: { $0.mutation.kind == .add }),
      random.chance(1, in: 3)
    else { return }
    operation.value = SagaValue([.bytes("sum "), .answer(step: counter, .sum)])
  }

  private static func transfer(_ random: inout SeededRandom) -> [SagaOperation] {
    zip([0, 2].shuffled(using: &random), [-1, 1] as [Int64]).map {
      SagaOperation(KeyspaceID(1), key($0), .add(delta: $1), role: .compensatable)
    }
  }

  /// Draws a number and writes it to two keys. A client can overwrite the first before the saga
  /// conflicts on the second.
  private static func numberedOrder(_ random: inout SeededRandom) -> [SagaOperation] {
    let draw = SagaOperation(KeyspaceID(1), key(0), .add(delta: 1), role: .compensatable)
    let writes = [1, 3, 5].shuffled(using: &random).prefix(2).map { number in
      var write = SagaOperation(
        KeyspaceID(1), key(number), .put(value: Bytes()), role: .compensatable)
      write.value = SagaValue([.bytes("order "), .answer(step: 0, .sum)])
      return write
    }
    return [draw] + writes
  }

  private static func apStep(_ random: inout SeededRandom) -> SagaOperation {
    let isDelete = random.chance(1, in: 3)
    var step = SagaOperation(
      KeyspaceID(2), "cart", isDelete ? .delete() : .put(value: "full"), role: .retriable)
    step.isAP = true
    return step
  }
}
