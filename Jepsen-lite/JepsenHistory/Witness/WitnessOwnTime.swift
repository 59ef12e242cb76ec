/// Shrinks the witness of a violation that a search found, for any model, by dropping operations
/// from the history.
///
/// A kept operation retains all its information. Dropping a read or other observation only removes
/// information. A dropped update may have taken effect between its start and its end, or not at
/// all, and its result is ignored. Dropping therefore never makes a linearizable history
/// non-linearizable, so a violation in a subhistory is also one in the whole history.
///
/// With `isFromAnyState`, the operations that ended before the first kept operation started are
/// ignored too, and may have left the object in any state. This is also sound: a suffix of a
/// linearization of the whole history linearizes such a subhistory.
struct OwnTimeWitness<Model: SearchModel> {
  struct Bounds {
    var stepsPerCheck = 100_000
    var steps = 6_000_000
    var deadline = Deadline(nil)
    var bytes = 64 << 20

    /// Derives the limits for shrinking a witness. The time limit is 3 seconds if `bounds` has a
    /// time limit, and none otherwise. The step limit always applies.
    init(_ bounds: LinearizabilityChecker.Bounds) {
      bytes = min(bytes, bounds.bytes)
      if bounds.seconds != nil { deadline = Deadline(3) }
    }
  }

  struct Reduced {
    /// Indexes into `input`, in ascending order.
    var positions: [Int]
    var isIrreducible: Bool
    var isFromAnyState: Bool
  }

  var input: [SearchSpace.Input]
  let model: Model
  let initial: [Int64]
  /// For each action, the weaker action that replaces it when the operation is dropped from the
  /// witness. `nil` for reads and other observations, which are simply removed.
  let dropped: [Int32?]
  /// Returns the possible initial states of a subhistory if the earlier operations are unknown, or
  /// `nil` if there are too many. The result may include impossible states, but must not omit a
  /// possible one.
  let freeStarts: ([SearchSpace.Input]) -> [Int64]?
  let bounds: Bounds
  /// Returns candidate witnesses to try first, given the operation that the search could not
  /// linearize. The candidates are checked without assuming an initial state.
  var seeds: (_ stuckAt: Int) -> [[Int]] = { _ in [] }
  /// A shortcut that can prove a violation in a subhistory without a search.
  var isSurelyViolated: (_ part: [SearchSpace.Input], _ isFromAnyState: Bool) -> Bool = {
    _, _ in false
  }
  /// Returns the model for checking a subhistory. That model must not use knowledge from operations
  /// outside the subhistory.
  var modelOf: (_ part: [SearchSpace.Input]) -> Model

  private func end(_ position: Int) -> UInt64 { input[position].end ?? .max }

  /// Searches for a small witness. Starts with the operations near `stuckAt`, which the search
  /// could not linearize, and then includes more and more earlier operations.
  ///
  /// Some updates require a particular state, such as a cas. If such an update is still in progress
  /// when `stuckAt` returns, it is treated as having an unknown outcome.
  func reduce(stuckAt: Int) -> Reduced? {
    let horizon = end(stuckAt)
    var open = self
    for position in input.indices where input[position].start <= horizon && end(position) > horizon
    {
      let action = Int(input[position].action)
      if !model.isObservation(action) && model.needed(by: action) != nil {
        open.input[position].end = nil
      }
    }
    return open.reduce(stuckAt, horizon)
  }

  private func reduce(_ stuckAt: Int, _ horizon: UInt64) -> Reduced? {
    let started = input.indices.filter { input[$0].start <= horizon }.sorted {
      input[$0].start != input[$1].start ? input[$0].start < input[$1].start : $0 < $1
    }
    // Do not keep operations that return after `horizon`, the time of the violation. Their results
    // need no explanation, and may depend on later operations that are not included.
    let returned = started.filter { input[$0].end.map { $0 <= horizon } ?? true }
    var work = 0
    if isSurelyViolated(part([stuckAt], started, isFromAnyState: false), false) {
      return shrink([stuckAt], started, isFromAnyState: false, &work)
    }
    for kept in seeds(stuckAt) where !bounds.deadline.hasExpired {
      let window = self.window(kept, Array(input.indices))
      if isViolated(kept, window, isFromAnyState: true, &work) == true {
        let found = shrink(kept, window, isFromAnyState: true, &work)
        if found.isIrreducible && found.positions.count <= Self.readableSize { return found }
      }
    }
    var size = 8
    while size < returned.count && work < bounds.steps / 2 && !bounds.deadline.hasExpired {
      let kept = Array(returned.suffix(size))
      let window = self.window(kept, started)
      if isViolated(kept, window, isFromAnyState: true, &work) == true {
        let found = shrink(kept, window, isFromAnyState: true, &work)
        if found.isIrreducible && found.positions.count <= Self.readableSize { return found }
        let whole = fromStart(returned, started, &work)
        guard let whole, whole.isIrreducible || !found.isIrreducible,
          whole.positions.count < found.positions.count
        else { return found }
        return whole
      }
      size *= 2
    }
    return fromStart(returned, started, &work)
  }

  private static var readableSize: Int { 20 }

  private func fromStart(_ returned: [Int], _ started: [Int], _ work: inout Int) -> Reduced? {
    guard isViolated(returned, started, isFromAnyState: false, &work) == true else { return nil }
    return shrink(returned, started, isFromAnyState: false, &work)
  }

  /// Returns the operations in `started` that had not ended when the first operation in `kept`
  /// started.
  private func window(_ kept: [Int], _ started: [Int]) -> [Int] {
    let from = kept.reduce(UInt64.max) { min($0, input[$1].start) }
    return started.filter { end($0) >= from }
  }

  /// Drops as many operations from `kept` as possible while preserving the violation. Reads and
  /// other observations are dropped first. Updates come last, because each dropped update may or
  /// may not have taken effect, which makes the search expensive.
  private func shrink(
    _ kept: [Int], _ window: [Int], isFromAnyState: Bool, _ work: inout Int
  ) -> Reduced {
    var kept = kept
    var reducer = WitnessReducer()
    var isSure = true
    for isObservation in [true, false] {
      let units = kept.filter { model.isObservation(Int(input[$0].action)) == isObservation }
      let isConclusive = reducer.drop(units[...], from: &kept) {
        isViolated($0, window, isFromAnyState: isFromAnyState, &work)
      }
      isSure = isSure && isConclusive
    }
    return Reduced(positions: kept.sorted(), isIrreducible: isSure, isFromAnyState: isFromAnyState)
  }

  /// Builds a subhistory from the operations in `window`. The operations in `kept` are unchanged.
  /// Other updates become optional if they could matter, and all remaining operations are removed.
  func part(_ kept: [Int], _ window: [Int], isFromAnyState: Bool) -> [SearchSpace.Input] {
    let isKept = Set(kept)
    var horizon: UInt64 = 0
    var from = isFromAnyState ? UInt64.max : 0
    var needed: Set<Int64> = []
    var excludes = !model.hasSymbolicStates
    for position in kept {
      let action = Int(input[position].action)
      horizon = max(horizon, input[position].end ?? 0)
      from = min(from, input[position].start)
      if let state = model.needed(by: action) { needed.insert(state) }
      if model.excluded(by: action) != nil { excludes = true }
    }
    var part: [SearchSpace.Input] = []
    for position in window {
      if isKept.contains(position) {
        part.append(input[position])
      } else if let action = dropped[Int(input[position].action)], input[position].start <= horizon,
        end(position) >= from
      {
        // Skip the update if no kept operation refers to the state that it produces.
        if !excludes, let state = model.produced(by: Int(action)), !needed.contains(state) {
          continue
        }
        var optional = input[position]
        optional.action = action
        optional.isOptional = true
        part.append(optional)
      }
    }
    return part
  }

  func isViolated(
    _ kept: [Int], _ window: [Int], isFromAnyState: Bool, _ work: inout Int
  ) -> Bool? {
    guard work < bounds.steps, !bounds.deadline.hasExpired else { return nil }
    let part = part(kept, window, isFromAnyState: isFromAnyState)
    work += window.count / 16 + part.count
    if isSurelyViolated(part, isFromAnyState) { return true }
    let model = modelOf(part)
    guard let starts = isFromAnyState ? freeStarts(part) : initial else { return nil }
    var search = RacedSearch(SearchSpace(part, model: model), model, initial: starts)
    // Scale the step limit with the subhistory, because the search needs at least one step per
    // operation.
    let decision = search.run(
      steps: bounds.stepsPerCheck + 8 * part.count, maximumBytes: bounds.bytes)
    work += search.work
    return switch decision {
    case .decided(.violated, _): true
    case .decided(.linearizable, _): false
    case .decided(.outOfMemory, _), .outOfMemory, nil: nil
    }
  }
}
