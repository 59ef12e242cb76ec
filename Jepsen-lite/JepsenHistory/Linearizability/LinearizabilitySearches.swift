/// The result of a finished search.
enum SearchEnd: Hashable, Sendable {
  case linearizable
  /// The history is not linearizable. The search failed at the return of operation `stuckAt`, so
  /// operations that started later play no part in the violation.
  case violated(stuckAt: Int)
  /// The search reached its memory limit.
  case outOfMemory
}

/// Just-in-time linearization as a breadth-first search. It walks through the returns of the
/// history in time order, and computes all possible configurations at one return before moving to
/// the next. It keeps the configurations of only two returns in memory, and identifies the first
/// return that cannot be explained.
struct BreadthFirstSearch<Model: SearchModel> {
  private var expansion: SearchExpansion<Model>
  private var frontier: ConfigurationStore
  private var next: ConfigurationStore
  private var at = 0
  private var base: [UInt64]
  private var made: [UInt64]
  private(set) var work = 0

  init(_ space: SearchSpace, _ model: Model, initial: [Int64]) {
    expansion = SearchExpansion(space, model)
    frontier = ConfigurationStore(space)
    next = frontier
    base = expansion.initial(0)
    made = base
    for state in initial { _ = frontier.insert(expansion.initial(state), work: &work) }
  }

  var position: Int { expansion.cursor.position }

  /// Runs for about `steps` steps. Returns `nil` if the search has not finished.
  mutating func run(steps: Int, maximumBytes: Int) -> SearchEnd? {
    let limit = work + steps
    let positions = expansion.space.returns.count
    while expansion.cursor.position < positions {
      while at < frontier.count {
        if work >= limit { return nil }
        if frontier.load(at, into: &base) { expand() }
        // Check the memory limit after every expansion, because the configurations at a single
        // return can exceed it.
        if frontier.bytes + next.bytes > maximumBytes { return .outOfMemory }
        at += 1
      }
      if next.count == 0 {
        return .violated(stuckAt: Int(expansion.space.returns[expansion.cursor.position]))
      }
      swap(&frontier, &next)
      next.reset()
      at = 0
      expansion.cursor.move(to: expansion.cursor.position + 1, expansion.space)
    }
    return .linearizable
  }

  private mutating func expand() {
    work += 1
    expansion.observe(&base)
    if expansion.hasLinearizedReturning(base) {
      expansion.advance(&base)
      _ = next.insert(base, work: &work)
      return
    }
    if expansion.mayHideReturning(base) {
      for word in base.indices { made[word] = base[word] }
      expansion.advance(&made)
      _ = next.insert(made, work: &work)
      if !expansion.isReturningUseful(base) { return }
    }
    expansion.collect(base)
    for index in expansion.candidates.indices {
      work += 1
      guard expansion.apply(expansion.candidates[index], to: base, into: &made) else { continue }
      if expansion.hasLinearizedReturning(made) {
        expansion.advance(&made)
        _ = next.insert(made, work: &work)
      } else {
        _ = frontier.insert(made, work: &work)
      }
    }
  }
}

/// Depth-first search that memoizes visited configurations (Wing and Gong, 1993; Lowe, 2017). It is
/// fast when many valid linearizations exist.
struct DepthFirstSearch<Model: SearchModel> {
  private var expansion: SearchExpansion<Model>
  private var seen: ConfigurationStore
  private var stack: [Int32] = []
  private var base: [UInt64]
  private var made: [UInt64]
  private(set) var work = 0
  private var deepest = 0

  init(_ space: SearchSpace, _ model: Model, initial: [Int64]) {
    expansion = SearchExpansion(space, model)
    seen = ConfigurationStore(space)
    base = expansion.initial(0)
    made = base
    for state in initial where seen.insert(expansion.initial(state), work: &work) {
      stack.append(Int32(seen.count - 1))
    }
  }

  mutating func run(steps: Int, maximumBytes: Int) -> SearchEnd? {
    let limit = work + steps
    let positions = expansion.space.returns.count
    while let index = stack.popLast() {
      if work >= limit {
        stack.append(index)
        return nil
      }
      if seen.bytes > maximumBytes { return .outOfMemory }
      work += 1
      guard seen.load(Int(index), into: &base) else { continue }
      let before = Int(base[1])
      if before == positions { return .linearizable }
      let distance = abs(before - expansion.cursor.position)
      work += distance / 16
      expansion.cursor.move(to: before, expansion.space)
      expansion.observe(&base)
      while expansion.hasLinearizedReturning(base) {
        expansion.advance(&base)
        expansion.cursor.move(to: expansion.cursor.position + 1, expansion.space)
        if expansion.cursor.position == positions { return .linearizable }
        expansion.observe(&base)
      }
      deepest = max(deepest, expansion.cursor.position)
      if Int(base[1]) != before && !seen.insert(base, work: &work) { continue }
      expand()
    }
    if positions == 0 { return .linearizable }
    return .violated(stuckAt: Int(expansion.space.returns[deepest]))
  }

  private mutating func expand() {
    if expansion.mayHideReturning(base) {
      for word in base.indices { made[word] = base[word] }
      expansion.advance(&made)
      if seen.insert(made, work: &work) { stack.append(Int32(seen.count - 1)) }
      if !expansion.isReturningUseful(base) { return }
    }
    expansion.collect(base)
    // Push the candidates in reverse, so that the next operation to return is tried first.
    for index in expansion.candidates.indices.reversed() {
      work += 1
      guard expansion.apply(expansion.candidates[index], to: base, into: &made),
        seen.insert(made, work: &work)
      else { continue }
      stack.append(Int32(seen.count - 1))
    }
  }
}

/// Alternates between the breadth-first and the depth-first search on one key. The first to finish
/// decides the result. If one runs out of memory, the other continues alone.
struct RacedSearch<Model: SearchModel> {
  private var breadth: BreadthFirstSearch<Model>?
  private var depth: DepthFirstSearch<Model>?
  private(set) var work = 0

  init(_ space: SearchSpace, _ model: Model, initial: [Int64]) {
    breadth = BreadthFirstSearch(space, model, initial: initial)
    depth = DepthFirstSearch(space, model, initial: initial)
  }

  enum Decision: Hashable, Sendable {
    case decided(SearchEnd, method: String)
    case outOfMemory
  }

  /// Runs for about `steps` steps. Returns `nil` if there is no decision yet.
  mutating func run(steps: Int, maximumBytes: Int) -> Decision? {
    guard breadth != nil || depth != nil else { return .outOfMemory }
    let share = breadth != nil && depth != nil ? max(1, steps / 2) : steps
    if let (end, done) = Self.runSlice(
      &breadth, { $0.run(steps: share, maximumBytes: maximumBytes / 2) }, { $0.work })
    {
      work += done
      if let end { return .decided(end, method: "just-in-time linearization") }
    }
    if let (end, done) = Self.runSlice(
      &depth, { $0.run(steps: share, maximumBytes: maximumBytes / 2) }, { $0.work })
    {
      work += done
      if let end { return .decided(end, method: "depth-first search") }
    }
    return breadth == nil && depth == nil ? .outOfMemory : nil
  }

  private static func runSlice<Search>(
    _ search: inout Search?, _ run: (inout Search) -> SearchEnd?,
    _ work: (borrowing Search) -> Int
  ) -> (SearchEnd?, Int)? {
    guard var running = search.take() else { return nil }
    let before = work(running)
    let end = run(&running)
    let done = work(running) - before
    if end == .outOfMemory { return (nil, done) }
    search = consume running
    return (end, done)
  }
}
