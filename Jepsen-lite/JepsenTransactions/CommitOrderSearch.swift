internal import JepsenHistory

/// Searches for a serial order of transactions on registers whose dependency graph is acyclic.
///
/// The search places one node of the graph at a time. A node waits for its predecessors, and a
/// writer also waits for the readers of the version that it would overwrite. The second kind of
/// wait results from a choice: the version's writer was placed before the waiting one. If waits
/// form a deadlock, no valid order makes all of their choices. The search records these choices as
/// a conflict, undoes the latest one, and never completes that conflict again. A deadlock without
/// choices proves that no order exists.
struct CommitOrderSearch {
  enum Result {
    case found
    /// No order exists. The last deadlock involved these transactions.
    case refuted([Int])
    case undecided(String)
  }

  private struct Choice: Hashable {
    var first: Int
    var second: Int
  }

  /// In every valid order that makes `choices`, one of `nodes` precedes the waiting node.
  private struct Wait {
    var nodes: [Int]
    var choices: [Choice] = []
  }

  /// Nodes that must all be placed. A scan resumes at `next`, where the previous one stopped.
  private struct Prerequisites {
    var nodes: [Int] = []
    var next = 0

    mutating func missing(_ positions: [Int], except node: Int) -> Int? {
      for _ in nodes.indices {
        if positions[nodes[next]] == .max, nodes[next] != node { return nodes[next] }
        next = (next + 1) % nodes.count
      }
      return nil
    }
  }

  /// The search gives up if its conflicts hold more choices than this.
  private static let maximumChoices = 10_000_000

  private let table: RegisterVersions
  /// The committed transactions, sorted by end. The search works on the first that is not placed.
  private let goals: [Int]
  private var goal = 0
  private var predecessors: [Prerequisites]
  private var readers: [Prerequisites]
  /// For each key, the versions placed so far.
  private var installed: [[Int]]
  private var placed: [(node: Int, goal: Int)] = []
  /// For each node, its index in `placed`, or `Int.max`.
  private var positions: [Int]
  /// The conflicts in which a transaction is the first of a choice.
  private var conflicts: [Int: [[Choice]]] = [:]
  private var choiceCount = 0

  init(_ history: [HistoryOperation], _ table: RegisterVersions, _ graph: DependencyGraph) {
    self.table = table
    let ends = history.map { $0.knownEnd ?? .max }
    goals = history.indices.filter { table.isCommitted[$0] }.sorted { ends[$0] < ends[$1] }
    predecessors = Array(repeating: Prerequisites(), count: graph.nodeCount)
    for edge in graph.edges { predecessors[edge.target].nodes.append(edge.source) }
    readers = table.versions.map { Prerequisites(nodes: $0.readers) }
    installed = table.registers.map { [$0.initial] }
    positions = Array(repeating: .max, count: graph.nodeCount)
  }

  mutating func run(_ deadline: Deadline) -> Result {
    // Each node of the path waited for the next one.
    var path: [Int] = []
    var onPath: Set<Int> = []
    while goal < goals.count {
      guard !deadline.hasExpired else { return .undecided("time limit reached") }
      guard choiceCount <= Self.maximumChoices else { return .undecided("conflict limit reached") }
      let node = path.last ?? goals[goal]
      if positions[node] != .max {
        if path.popLast() == nil { goal += 1 } else { onPath.remove(node) }
      } else if let next = wait(of: node)?.nodes.first {
        if onPath.insert(next).inserted {
          path.append(next)
          continue
        }
        if let deadlock = resolveWaits(of: next) {
          return .refuted(deadlock.filter { $0 < table.writes.count })
        }
        path = []
        onPath = []
      } else {
        place(node)
      }
    }
    return .found
  }

  /// Places a node for which `start` waits, directly or indirectly, or undoes a choice. Returns
  /// the nodes of the deadlock if neither is possible.
  private mutating func resolveWaits(of start: Int) -> [Int]? {
    var nodes = [start]
    var seen: Set = [start]
    var choices: Set<Choice> = []
    var index = 0
    while index < nodes.count {
      guard let wait = wait(of: nodes[index]) else {
        place(nodes[index])
        return nil
      }
      nodes += wait.nodes.filter { seen.insert($0).inserted }
      choices.formUnion(wait.choices)
      index += 1
    }
    guard let latest = choices.map({ positions[$0.first] }).max() else { return nodes }
    let conflict = choices.sorted { ($0.first, $0.second) < ($1.first, $1.second) }
    for first in Set(conflict.map(\.first)) { conflicts[first, default: []].append(conflict) }
    choiceCount += conflict.count
    while placed.count > latest, let last = placed.popLast() {
      positions[last.node] = .max
      goal = last.goal
      for version in writes(of: last.node) { installed[table.versions[version].key].removeLast() }
    }
    return nil
  }

  /// Returns `nil` if `node` can be placed next.
  private mutating func wait(of node: Int) -> Wait? {
    if let other = predecessors[node].missing(positions, except: node) {
      return Wait(nodes: [other])
    }
    for version in writes(of: node) {
      guard let current = installed[table.versions[version].key].last,
        let reader = readers[current].missing(positions, except: node)
      else { continue }
      let choice = table.versions[current].writer.map { Choice(first: $0, second: node) }
      return Wait(nodes: [reader], choices: choice.map { [$0] } ?? [])
    }
    for conflict in conflicts[node] ?? [] {
      let isCompleted = conflict.allSatisfy {
        ($0.first == node ? placed.count : positions[$0.first]) < positions[$0.second]
      }
      guard isCompleted else { continue }
      return Wait(
        nodes: conflict.filter { $0.first == node }.map(\.second),
        choices: conflict.filter { $0.first != node })
    }
    return nil
  }

  private mutating func place(_ node: Int) {
    positions[node] = placed.count
    placed.append((node, goal))
    for version in writes(of: node) { installed[table.versions[version].key].append(version) }
  }

  private func writes(of node: Int) -> [Int] { node < table.writes.count ? table.writes[node] : [] }
}
