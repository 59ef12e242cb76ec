/// Runs the linearizability search on one key until it finishes, without taking turns with other
/// keys. Used by models whose histories have few keys.
enum SearchedOutcome {
  /// Searches until there is a decision or a limit is reached. On a violation, calls `finding` to
  /// describe it. The argument is the index in `input` of the operation that could not be
  /// linearized.
  static func decide<Model: SearchModel>(
    _ input: [SearchSpace.Input], _ model: Model, initial: [Int64],
    _ bounds: LinearizabilityChecker.Bounds, _ deadline: Deadline,
    finding: (_ stuckAt: Int) -> ModelFinding
  ) -> ModelOutcome {
    var search = RacedSearch(SearchSpace(input, model: model), model, initial: initial)
    var slice = KeyDecision.firstSlice
    while true {
      let decision = search.run(
        steps: min(slice, bounds.maximumSteps - search.work), maximumBytes: bounds.bytes)
      switch decision {
      case .decided(.linearizable, let method): return .passed(method: method)
      case .decided(.violated(let stuckAt), let method):
        return .violated(finding(stuckAt), method: method)
      case .decided(.outOfMemory, _), .outOfMemory:
        return .undecided("memory limit reached")
      case nil: break
      }
      if deadline.hasExpired { return .undecided("time limit reached") }
      if search.work >= bounds.maximumSteps {
        return .undecided("step limit reached after \(search.work) steps")
      }
      slice = min(slice * 2, KeyDecision.largestSlice)
    }
  }

  /// Builds the description of a violation from its witness `found`. `positions` maps the witness's
  /// indexes, which refer to the search input, to indexes in `history`.
  static func finding<Model: SearchModel>(
    _ found: OwnTimeWitness<Model>.Reduced, of positions: [Int], in history: [HistoryOperation],
    stuckAt: Int, because conclusion: String, isReduced: Bool = false
  ) -> ModelFinding {
    let operations = found.positions.map { history[positions[$0]] }.sorted {
      ($0.startNanoseconds, $0.process) < ($1.startNanoseconds, $1.process)
    }
    return ModelFinding(
      text: "no order of the operations explains \(history[positions[stuckAt]].mention)",
      operations: found.positions.map { positions[$0] },
      explanation: SearchExplanation.facts(operations) + [conclusion]
        + SearchExplanation.claim(
          isFromAnyState: found.isFromAnyState, count: operations.count, found.isIrreducible),
      isReduced: isReduced)
  }
}
