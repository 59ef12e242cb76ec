/// Builds and explains a small witness for a violation that a search found in one register or
/// counter.
struct StepWitnessBuilder {
  let witness: OwnTimeWitness<StepModel>
  private let steps: [LinearizabilityStep]
  /// Maximum number of distinct values to try when listing the results that a read could have
  /// returned.
  private static let maximumValues = 16

  init(_ key: PreparedKey, _ bounds: LinearizabilityChecker.Bounds) {
    steps = key.steps
    var numbers: [LinearizabilityStep.Action: Int32] = [:]
    var actions: [LinearizabilityStep.Action] = []
    let input = key.steps.map { step in
      let action = numbers[step.action] ?? Int32(actions.count)
      if numbers[step.action] == nil {
        numbers[step.action] = action
        actions.append(step.action)
      }
      return SearchSpace.Input(action: action, start: step.start, end: step.end)
    }
    // Give each update a second action number, used when it is dropped from the witness. A dropped
    // update is optional, so the search must not treat it as interchangeable with a required one.
    var dropped: [Int32?] = []
    for action in actions {
      let weaker: LinearizabilityStep.Action
      switch action {
      case .read, .differs:
        dropped.append(nil)
        continue
      case .write(let value), .compareAndSet(_, let value): weaker = .write(value)
      case .add(let delta), .addReturning(let delta, _): weaker = .add(delta)
      }
      dropped.append(Int32(actions.count))
      actions.append(weaker)
    }
    let isCounter = key.isCounter
    let model = StepModel(actions, isCounter: isCounter)
    witness = OwnTimeWitness(
      input: input, model: model, initial: [key.initial], dropped: dropped,
      freeStarts: {
        isCounter ? Self.sums(before: $0, model) : Self.states(of: $0, model)
      },
      bounds: .init(bounds), seeds: { isCounter ? Self.seeds(input, model, stuckAt: $0) : [] },
      isSurelyViolated: {
        isCounter
          && CounterBounds.isViolated(
            in: $0, model, initial: $1 ? nil : key.initial)
      },
      modelOf: { _ in model })
  }

  /// Returns candidate witnesses for a counter. Each consists of the operation `stuckAt` that could
  /// not be linearized, an earlier operation that observed a sum, and the adds that definitely lie
  /// between the two.
  private static func seeds(
    _ input: [SearchSpace.Input], _ model: StepModel, stuckAt: Int
  ) -> [[Int]] {
    let start = input[stuckAt].start
    let nearest = input.indices.filter {
      model.needed(by: Int(input[$0].action)) != nil && (input[$0].end ?? .max) < start
    }.sorted { (input[$0].end ?? 0) > (input[$1].end ?? 0) }.prefix(64)
    return nearest.map { early in
      let from = input[early].end ?? .max
      let between = input.indices.filter {
        input[$0].start > from && (input[$0].end ?? .max) < start
          && !model.isObservation(Int(input[$0].action))
      }
      return Array(Set([early, stuckAt] + between)).sorted()
    }
  }

  /// Returns the possible initial register values for the subhistory `part`: every value that it
  /// reads or expects, plus one value that represents all others.
  private static func states(of part: [SearchSpace.Input], _ model: StepModel) -> [Int64] {
    var known: Set<Int64> = []
    for input in part {
      let action = Int(input.action)
      for state in [model.needed(by: action), model.excluded(by: action)] {
        if let state { known.insert(state) }
      }
    }
    return known.sorted() + [Int64.max]
  }

  /// Returns the possible initial counter values for the subhistory `part`, or `nil` if there are
  /// too many. Among the operations that observed a sum, takes the one that ended first. From its
  /// sum, subtracts every subset of the adds that may precede it.
  private static func sums(before part: [SearchSpace.Input], _ model: StepModel) -> [Int64]? {
    var first: SearchSpace.Input?
    for input in part where !input.isOptional && model.needed(by: Int(input.action)) != nil {
      if let end = input.end, end < (first?.end ?? .max) { first = input }
    }
    guard let first, let found = model.needed(by: Int(first.action)) else { return [0] }
    var sums: Set<Int64> = [found]
    for input in part where input.start <= (first.end ?? 0) {
      switch model.actions[Int(input.action)] {
      case .add(let delta), .addReturning(let delta, _): sums.formUnion(sums.map { $0 &- delta })
      default: continue
      }
      if sums.count > 4096 { return nil }
    }
    return sums.sorted()
  }

  /// Returns the fallback witness, for use when shrinking fails within its limits. It consists of
  /// `proof` if given, and otherwise of all operations that started by `horizon`.
  func unreduced(_ proof: [Int]?, horizon: UInt64) -> OwnTimeWitness<StepModel>.Reduced {
    .init(
      positions: proof ?? steps.indices.filter { steps[$0].start <= horizon }, isIrreducible: false,
      isFromAnyState: false)
  }

  // MARK: Explanations

  func reason(
    _ found: OwnTimeWitness<StepModel>.Reduced, _ history: [HistoryOperation]
  ) -> [String] {
    if let sums = counterExplanation(found) { return sums }
    if let last = found.positions.last(where: {
      if case .read = steps[$0].action { true } else { false }
    }), let answers = legalReadResults(to: last, found, history) {
      return answers
    }
    return ["No order of these operations that respects real time explains their results."]
  }

  /// Explains a counter violation by stating the range of amounts that could have been added. With
  /// one read and a known initial value, the range covers the adds before that read. With two
  /// non-overlapping reads, it covers the adds between them. Returns `nil` for any other witness,
  /// or if the observed change is within the range.
  private func counterExplanation(_ found: OwnTimeWitness<StepModel>.Reduced) -> [String]? {
    guard !witness.model.hasSymbolicStates else { return nil }
    let reads = found.positions.filter {
      witness.model.needed(by: Int(witness.input[$0].action)) != nil
    }
    .sorted { (steps[$0].end ?? .max) < (steps[$1].end ?? .max) }
    guard let late = reads.last, let end = steps[late].end, reads.count <= 2 else { return nil }
    let early = reads.count == 2 ? reads[0] : nil
    if early == nil && found.isFromAnyState { return nil }
    if let early, (steps[early].end ?? .max) >= steps[late].start { return nil }
    var low: Int64 = 0
    var high: Int64 = 0
    for (position, step) in steps.enumerated() where position != late && position != early {
      let delta: Int64
      switch step.action {
      case .add(let amount), .addReturning(let amount, _): delta = amount
      default: continue
      }
      guard step.start <= end, (step.end ?? .max) >= (early.map({ steps[$0].start }) ?? 0) else {
        continue
      }
      let isSure =
        (step.end ?? .max) < steps[late].start
        && early.map { step.start > (steps[$0].end ?? .max) } ?? true
      if isSure || delta < 0 { low &+= delta }
      if isSure || delta > 0 { high &+= delta }
    }
    func after(_ position: Int) -> Int64 {
      let state = witness.model.needed(by: Int(witness.input[position].action)) ?? 0
      return steps[position].action.next(after: state) ?? 0
    }
    let from = early.map(after) ?? witness.initial[0]
    let to = witness.model.needed(by: Int(witness.input[late].action)) ?? 0
    guard to &- from < low || to &- from > high else { return nil }
    let amount = low == high ? "\(low)" : "at least \(low) and at most \(high)"
    return [
      early == nil
        ? "The counter started at \(from) and the adds before this operation sum to \(amount), "
          + "but the operation saw \(to)."
        : "The counter was \(from) after the first operation, and the adds between the two "
          + "operations sum to \(amount). But the second operation saw \(to)."
    ]
  }

  /// Explains a register violation by listing the values that the last read could legally have
  /// returned.
  private func legalReadResults(
    to read: Int, _ found: OwnTimeWitness<StepModel>.Reduced, _ history: [HistoryOperation]
  ) -> [String]? {
    guard witness.model.hasSymbolicStates, found.positions.count <= 20 else { return nil }
    var names: [Int64: HistoryValue?] = [:]
    var order: [Int64] = []
    func note(_ value: Int64, _ name: HistoryValue?) {
      if names.updateValue(name, forKey: value) == nil { order.append(value) }
    }
    for step in steps {
      let operation = history[step.source]
      switch step.action {
      case .read(let value), .write(let value):
        note(value, operation.kind == .delete ? nil : operation.value)
      case .compareAndSet(let expected, let new):
        note(expected, operation.expected)
        note(new, operation.value)
      default: continue
      }
      if order.count > Self.maximumValues { return nil }
    }
    var possible: [String] = []
    for value in order {
      var actions = witness.model.actions
      actions.append(.read(value))
      // The guard above excludes counters, so the model is a register.
      let model = StepModel(actions, isCounter: false)
      var input = witness.input
      input[read].action = Int32(actions.count - 1)
      let other = OwnTimeWitness(
        input: input, model: model, initial: witness.initial,
        dropped: witness.dropped
          + Array(repeating: nil, count: actions.count - witness.dropped.count),
        freeStarts: { Self.states(of: $0, model) }, bounds: witness.bounds,
        modelOf: { _ in model })
      var work = 0
      let isViolated = other.isViolated(
        found.positions, Array(input.indices), isFromAnyState: found.isFromAnyState, &work)
      guard let isViolated else { return nil }
      if !isViolated { possible.append((names[value] ?? nil)?.json ?? "absent") }
    }
    guard !possible.isEmpty else { return nil }
    let who = "process \(history[steps[read].source].process)'s read"
    return [
      "Given the other operations, \(who) could have returned "
        + "\(possible.joined(separator: " or ")), "
        + "but it returned \(history[steps[read].source].value?.json ?? "absent")."
    ]
  }
}
