internal import JepsenHistory

/// Decides strict serializability by executing the transactions in every order that respects real
/// time. It is the reference for the checkers, and is feasible only for small histories.
enum SerialOrderSearch {
  private typealias State = [String: [HistoryValue]]
  private typealias Transaction = (operation: HistoryOperation, execute: (State) -> State?)

  static func hasOrder(_ history: [HistoryOperation], _ model: TransactionBench.Model) -> Bool {
    let transactions = history.filter(\.mayHaveHappened).map { operation -> Transaction in
      let hasResults = operation.outcome == .ok
      if model == .rwRegister {
        let steps = operation.registerSteps ?? []
        return (operation, { execute(steps, hasResults: hasResults, on: $0) })
      }
      let steps = operation.microOperations ?? []
      return (operation, { execute(steps, hasResults: hasResults, on: $0) })
    }
    return hasOrder(transactions, from: [:])
  }

  private static func hasOrder(_ remaining: [Transaction], from state: State) -> Bool {
    let required = remaining.filter { $0.operation.outcome == .ok }
    guard let firstEnd = required.map({ $0.operation.endNanoseconds ?? .max }).min() else {
      return true
    }
    return remaining.indices.contains { index in
      guard remaining[index].operation.startNanoseconds <= firstEnd,
        let next = remaining[index].execute(state)
      else { return false }
      var others = remaining
      others.remove(at: index)
      return hasOrder(others, from: next)
    }
  }

  /// Returns `nil` if a read contradicts its recorded result.
  private static func execute(_ steps: [MicroOperation], hasResults: Bool, on lists: State)
    -> State?
  {
    var lists = lists
    for step in steps {
      switch step {
      case .append(let key, let element): lists[key, default: []].append(element)
      case .read(let key, let elements):
        let observed = elements ?? []
        if hasResults, observed != lists[key, default: []] { return nil }
      }
    }
    return lists
  }

  private static func execute(_ steps: [RegisterStep], hasResults: Bool, on state: State) -> State?
  {
    var state = state
    for step in steps {
      if step.isWrite {
        state[step.key] = step.value.map { [$0] }
      } else if hasResults, step.value != state[step.key]?.last {
        return nil
      }
    }
    return state
  }
}
