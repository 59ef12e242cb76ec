/// The linearizability check of one key. The initializer tries a fast check: `RegisterZones` for a
/// register, `CounterBounds` for a counter. If the key is still undecided, each call to `run`
/// continues the search for a given number of steps.
struct KeyDecision {
  enum State: Hashable { case open, linearizable, violated, abandoned }

  static let firstSlice = 20_000
  static let largestSlice = 1_000_000

  private(set) var state = State.open
  private(set) var method = ""
  /// Why the search was abandoned.
  private(set) var reason = ""
  /// Set if one of the key's operations could not be interpreted.
  private(set) var problem: PreparedKey.Problem?
  private(set) var prepared: PreparedKey?
  /// The operations that prove a violation found without a search, as indexes into
  /// `prepared.steps`.
  private(set) var proof: [Int]?
  /// The operation that could not be linearized by the time it returned, as an index into
  /// `prepared.steps`.
  private(set) var stuckAt: Int?
  private(set) var work = 0
  private var search: RacedSearch<StepModel>?

  init(
    _ history: [HistoryOperation], _ positions: ArraySlice<Int32>,
    _ checker: LinearizabilityChecker, isCounter: Bool
  ) {
    do {
      let key = try PreparedKey(
        history, positions, isCounter: isCounter, initial: checker.initial,
        failedCas: checker.failedCas)
      prepared = key
      if isCounter {
        if let found = CounterBounds.violation(key.steps, initial: key.initial) {
          state = .violated
          method = "bounds of the sum"
          stuckAt = found.step
          proof = found.cause
        }
      } else {
        decideByZones(key)
      }
    } catch {
      state = .violated
      method = "reading the history"
      problem = error
    }
  }

  private mutating func decideByZones(_ key: PreparedKey) {
    switch RegisterZones.decide(key.steps, initial: key.initial) {
    case .linearizable:
      state = .linearizable
      method = "zones"
    case .violated(let steps):
      state = .violated
      method = "zones"
      proof = steps
    case .notApplicable: break
    }
  }

  mutating func run(steps: Int, _ bounds: LinearizabilityChecker.Bounds) {
    guard state == .open, let prepared else { return }
    if search == nil {
      let (space, model) = prepared.space()
      search = RacedSearch(space, model, initial: [prepared.initial])
    }
    let decision = search?.run(
      steps: min(steps, bounds.maximumSteps - work), maximumBytes: bounds.bytes)
    work = search?.work ?? work
    switch decision {
    case .decided(.linearizable, let by): finish(.linearizable, by)
    case .decided(.violated(let step), let by):
      finish(.violated, by)
      stuckAt = step
    case .decided(.outOfMemory, _), .outOfMemory:
      finish(.abandoned, "")
      reason = "memory limit reached"
    case nil:
      if work >= bounds.maximumSteps {
        finish(.abandoned, "")
        reason = "step limit reached after \(work) steps"
      }
    }
  }

  private mutating func finish(_ state: State, _ method: String) {
    self.state = state
    self.method = method
    search = nil
    if state == .linearizable { prepared = nil }
  }

  func shortText(_ history: [HistoryOperation]) -> String {
    guard let prepared, let step = stuckAt ?? proof?.last else {
      return "no order of the operations explains the observed results"
    }
    return "no order of the operations explains \(history[prepared.steps[step].source].mention)"
  }
}
