import JepsenHistory

/// Decides snapshot isolation by executing the transactions in every interleaving of their starts
/// and commits. A transaction reads the state at its start, and cannot start while another writer
/// of one of its keys is running.
struct SnapshotExecutions {
  /// The elements of each list. A register is a list of at most one element.
  private typealias State = [String: [HistoryValue]]

  private struct Progress: Hashable {
    var state: State = [:]
    var waiting: Set<Int>
    /// The writes of each running transaction.
    var running: [Int: State] = [:]
  }

  private let history: [HistoryOperation]
  private let hasLists: Bool
  private var visited: Set<Progress> = []

  static func exist(for history: [HistoryOperation], hasLists: Bool) -> Bool {
    var search = Self(history: history.filter(\.mayHaveHappened), hasLists: hasLists)
    return search.completes(Progress(waiting: Set(search.history.indices)))
  }

  private init(history: [HistoryOperation], hasLists: Bool) {
    self.history = history
    self.hasLists = hasLists
  }

  private mutating func completes(_ progress: Progress) -> Bool {
    guard progress.waiting.contains(where: { history[$0].outcome == .ok }) else { return true }
    guard visited.insert(progress).inserted else { return false }
    for (transaction, writes) in progress.running {
      var next = progress
      next.running[transaction] = nil
      next.state.merge(writes) { $1 }
      if completes(next) { return true }
    }
    for transaction in progress.waiting {
      guard let writes = execute(history[transaction], on: progress.state),
        progress.running.values.allSatisfy({ $0.keys.allSatisfy { writes[$0] == nil } })
      else { continue }
      var next = progress
      next.waiting.remove(transaction)
      if !writes.isEmpty { next.running[transaction] = writes }
      if completes(next) { return true }
    }
    return false
  }

  /// Returns the writes, or `nil` if a read contradicts its recorded result.
  private func execute(_ operation: HistoryOperation, on snapshot: State) -> State? {
    var writes: State = [:]
    func current(_ key: String) -> [HistoryValue] { writes[key] ?? snapshot[key] ?? [] }
    let hasResults = operation.outcome == .ok
    for step in hasLists ? operation.microOperations ?? [] : [] {
      switch step {
      case .append(let key, let element): writes[key] = current(key) + [element]
      case .read(let key, let elements):
        let observed = elements ?? []
        if hasResults, observed != current(key) { return nil }
      }
    }
    for step in hasLists ? [] : operation.registerSteps ?? [] {
      if step.isWrite {
        writes[step.key] = step.value.map { [$0] }
      } else if hasResults, step.value != current(step.key).last {
        return nil
      }
    }
    return writes
  }
}
