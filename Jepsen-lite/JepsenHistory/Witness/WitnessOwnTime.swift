/// Reduces the witness of a violation that the searches found, for any model.
///
/// A kept operation retains all its information. Dropping an observation only removes information.
/// A dropped update may have taken effect within its own interval, or not at all, and its result is
/// ignored. A linearization of the whole history therefore yields one of any subhistory, and
/// likewise of any smaller subhistory.
///
/// In "from any state" mode, operations that ended before the first kept operation started are
/// ignored, and may have left the object in any state. The corresponding suffix of a linearization
/// of the whole history linearizes such a subhistory too.
struct OwnTimeWitness<Model: SearchModel> {
  struct Bounds {
    var stepsPerCheck = 100_000
    var steps = 6_000_000
    var deadline = Deadline(nil)
    var bytes = 64 << 20

    /// Limits the reduction to 3 seconds if `bounds` has a time limit. The step limit always
    /// applies.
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
  /// For each action, the action that replaces it when the update is dropped; `nil` for an
  /// observation.
  let dropped: [Int32?]
  /// Returns a superset of the initial states from which a subhistory could be linearized, or `nil`
  /// if there are too many.
  let freeStarts: ([SearchSpace.Input]) -> [Int64]?
  let bounds: Bounds
  /// Returns candidate witnesses to try first, in "from any state" mode, given the operation at
  /// which the search got stuck.
  var seeds: (_ stuckAt: Int) -> [[Int]] = { _ in [] }
  /// A shortcut that can prove a violation in a subhistory without a search.
  var isSurelyViolated: (_ part: [SearchSpace.Input], _ isFromAnyState: Bool) -> Bool = {
    _, _ in false
  }
  /// Returns the model restricted to the information in a subhistory.
  var modelOf: (_ part: [SearchSpace.Input]) -> Model

  private func end(_ position: Int) -> UInt64 { input[position].end ?? .max }

  /// Searches for a witness, starting near the return at which the search got stuck and then
  /// including more and more earlier operations.
  ///
  /// An update that depends on the state and had not returned by then is treated as having an
  /// unknown outcome.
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
    // Operations that return after `horizon` need no explanation, and later operations that might
    // explain them are not included.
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

  /// Drops as many operations from `kept` as possible. Observations are dropped first, while all
  /// updates are still kept, because dropped updates become optional and make the search expensive.
  private func shrink(
    _ kept: [Int], _ window: [Int], isFromAnyState: Bool, _ work: inout Int
  ) -> Reduced {
    var kept = kept
    var reducer = WitnessReducer()
    var isSure = true
    for isObservation in [true, false] {
      let units = kept.filter { model.isObservation(Int(input[$0].action)) == isObservation }
      let told = reducer.drop(units[...], from: &kept) {
        isViolated($0, window, isFromAnyState: isFromAnyState, &work)
      }
      isSure = isSure && told
    }
    return Reduced(positions: kept.sorted(), isIrreducible: isSure, isFromAnyState: isFromAnyState)
  }

  /// Returns the subhistory of `window` in which the operations in `kept` are kept and all others
  /// are dropped.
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
