/// The search model for append-only lists with repeated elements.
///
/// Every list read is a prefix of the longest one, so a state is the length of the prefix built so
/// far. An append is legal if its element comes next in the longest list. Once that list is
/// complete, any append is legal.
struct ListSearch: SearchModel {
  private enum Action {
    /// Appends an element, identified by a number. Only the elements of the longest list read are
    /// numbered; -1 stands for any other element.
    case append(Int)
    case read(Int64)
  }

  private var actions: [Action] = []
  private var longest: [Int] = []
  /// Number of leading elements of `longest` whose order the model enforces. Beyond that length,
  /// any append is legal.
  private var limit = Int.max

  func next(_ action: Int, after state: Int64) -> Int64? {
    switch actions[action] {
    case .append(let element):
      if state >= limit {
        Int64(limit) + 1
      } else {
        longest[Int(state)] == element ? state + 1 : nil
      }
    case .read(let count): count == state ? state : nil
    }
  }

  func isObservation(_ action: Int) -> Bool {
    if case .read = actions[action] { true } else { false }
  }

  func produced(by action: Int) -> Int64? { nil }

  func needed(by action: Int) -> Int64? {
    if case .read(let count) = actions[action] { count } else { nil }
  }

  func observesAny(_ action: Int) -> Bool { false }
  func commutes(_ action: Int) -> Bool { false }

  static func decide(
    _ history: [HistoryOperation], _ positions: [Int], longest: [HistoryValue],
    _ bounds: LinearizabilityChecker.Bounds, _ deadline: Deadline
  ) -> ModelOutcome {
    var model = ListSearch()
    var elements: [HistoryValue: Int] = [:]
    for element in longest {
      let number = elements[element] ?? elements.count
      elements[element] = number
      model.longest.append(number)
    }
    model.actions = (0..<elements.count).map { .append($0) } + [.append(-1)]
    var actionOfCount: [Int: Int32] = [:]
    var sources: [Int] = []
    var input: [SearchSpace.Input] = []
    for position in positions where history[position].mayHaveHappened {
      let action: Int32
      if history[position].kind == .append, let element = history[position].value {
        action = Int32(elements[element] ?? elements.count)
      } else if let found = history[position].elements, history[position].outcome == .ok {
        action = actionOfCount[found.count] ?? Int32(model.actions.count)
        if actionOfCount[found.count] == nil {
          actionOfCount[found.count] = action
          model.actions.append(.read(Int64(found.count)))
        }
      } else {
        continue
      }
      sources.append(position)
      input.append(
        SearchSpace.Input(
          action: action, start: history[position].startNanoseconds, end: history[position].knownEnd
        ))
    }
    model.limit = model.longest.count
    return SearchedOutcome.decide(input, model, initial: [0], bounds, deadline) {
      model.finding(history, sources, input, stuckAt: $0, bounds)
    }
  }

  // MARK: Witness

  private func finding(
    _ history: [HistoryOperation], _ sources: [Int], _ input: [SearchSpace.Input], stuckAt: Int,
    _ bounds: LinearizabilityChecker.Bounds
  ) -> ModelFinding {
    var model = self
    // Give each append a second action number. The witness reducer uses it for an append that it
    // has dropped from the witness, which may or may not have taken effect.
    var dropped: [Int32?] = []
    for action in actions {
      if case .append = action {
        dropped.append(Int32(model.actions.count))
        model.actions.append(action)
      } else {
        dropped.append(nil)
      }
    }
    let horizon = input[stuckAt].end ?? .max
    let returned = input.indices.filter { (input[$0].end ?? .max) <= horizon }
    let later = longerReads(input, returned)
    let witness = OwnTimeWitness(
      input: input, model: model, initial: [0], dropped: dropped,
      freeStarts: { model.initialStates($0) }, bounds: .init(bounds),
      seeds: { _ in model.seeds(input, returned, later) }, modelOf: { model.restricted($0) })
    let found =
      witness.reduce(stuckAt: stuckAt)
      ?? .init(
        positions: Array(Set(returned + later)).sorted(), isIrreducible: false,
        isFromAnyState: false)
    return SearchedOutcome.finding(
      found, of: sources, in: history, stuckAt: stuckAt,
      because: "No linearization of these operations appends the elements in the order that "
        + "the reads returned.", isReduced: true)
  }

  private func count(_ input: SearchSpace.Input) -> Int? {
    needed(by: Int(input.action)).map { Int($0) }
  }

  /// Finds the reads that saw a longer list than every read in `returned`, and so reveal more of
  /// the element order. Returns the indexes of the shortest and the longest such read.
  private func longerReads(_ input: [SearchSpace.Input], _ returned: [Int]) -> [Int] {
    let most = returned.reduce(0) { max($0, count(input[$1]) ?? 0) }
    let more = input.indices.filter { (count(input[$0]) ?? 0) > most }
      .sorted { (count(input[$0]) ?? 0) < (count(input[$1]) ?? 0) }
    guard let first = more.first, let last = more.last else { return [] }
    return first == last ? [first] : [first, last]
  }

  /// Returns candidate witnesses: the last 8, 16, 32, … operations of `returned`, by start time.
  /// Unless `later` is empty, each candidate also includes one of its reads, which reveals the
  /// element order.
  private func seeds(
    _ input: [SearchSpace.Input], _ returned: [Int], _ later: [Int]
  ) -> [[Int]] {
    let sorted = returned.sorted { input[$0].start < input[$1].start }
    var seeds: [[Int]] = []
    var size = 8
    while size < min(sorted.count * 2, 20_000) {
      for more in later.isEmpty ? [[]] : later.map({ [$0] }) {
        seeds.append(Array(Set(sorted.suffix(size) + more)).sorted())
      }
      size *= 2
    }
    return seeds
  }

  /// Returns the possible initial list lengths for the subhistory `part`. They are derived from its
  /// first read to complete, by undoing any number of the appends that may precede that read.
  /// Without a read, returns one length at which any append is legal.
  private func initialStates(_ part: [SearchSpace.Input]) -> [Int64]? {
    var first: SearchSpace.Input?
    for input in part where count(input) != nil {
      if let end = input.end, end < (first?.end ?? .max) { first = input }
    }
    guard let first, let found = count(first) else { return [Int64(limit) + 1] }
    let appends = part.reduce(0) {
      count($1) == nil && $1.start <= (first.end ?? 0) ? $0 + 1 : $0
    }
    return (max(0, found - appends)...found).map { Int64($0) }
  }

  /// Returns a copy of the model for checking the subhistory `part`. The copy enforces the element
  /// order only up to the length of the longest read in `part`.
  private func restricted(_ part: [SearchSpace.Input]) -> ListSearch {
    var model = self
    model.limit = part.reduce(0) { max($0, count($1) ?? 0) }
    return model
  }
}
