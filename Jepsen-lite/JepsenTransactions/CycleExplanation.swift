internal import JepsenHistory

/// A model's account of its `ww`, `wr` and `rw` edges.
protocol DependencyReasons {
  func key(of edge: DependencyGraph.Edge) -> String
  /// Whether the edge was inferred from real time.
  func usesRealTime(_ edge: DependencyGraph.Edge) -> Bool
  /// Completes the sentence "A precedes B, because". `name` adds a transaction to the witness.
  func reason(for edge: DependencyGraph.Edge, name: (Int) -> String) -> String
}

/// Classifies a dependency cycle and explains each of its edges.
enum CycleExplanation {
  static func anomaly(
    _ cycle: [DependencyGraph.Edge], _ reasons: some DependencyReasons, _ level: Isolation
  ) -> Anomaly {
    // The transactions of the cycle, followed by those that reveal the order of its writes.
    var transactions: [Int] = []
    var names: [Int: String] = [:]
    func name(_ transaction: Int) -> String {
      if let known = names[transaction] { return known }
      transactions.append(transaction)
      names[transaction] = "T\(transactions.count)"
      return "T\(transactions.count)"
    }
    for edge in cycle { _ = name(edge.source) }
    let steps = cycle.map { edge -> (label: String, sentence: String) in
      let source = name(edge.source)
      let target = name(edge.target)
      let claim = "\(source) precedes \(target), because"
      if edge.kind == .realTime {
        return ("real time", "\(claim) \(source) ended before \(target) started.")
      }
      let label = edge.kind == .writeWrite ? "ww" : edge.kind == .writeRead ? "wr" : "rw"
      return (
        "\(label) on \(reasons.key(of: edge).displayed)",
        "\(claim) \(reasons.reason(for: edge, name: name))"
      )
    }
    let kind: Anomaly.Kind =
      switch cycle.count(where: { $0.kind == .readWrite }) {
      case 0: cycle.contains { $0.kind == .writeRead } ? .informationCycle : .writeCycle
      case 1: .singleAntiDependency
      default: level == .snapshotIsolation ? .nonadjacent : .antiDependencies
      }
    return Anomaly(
      kind: kind, key: reasons.key(of: cycle[0]), transactions: transactions,
      explanation: steps.map(\.sentence) + ["T1 would have to precede itself."],
      cycle: steps.map(\.label),
      needsRealTime: cycle.contains { $0.kind == .realTime || reasons.usesRealTime($0) })
  }
}

/// Explains the dependencies among transactions on lists.
struct ListReasons: DependencyReasons {
  let orders: [VersionOrder]

  func key(of edge: DependencyGraph.Edge) -> String { orders[edge.order].list.key }

  func usesRealTime(_ edge: DependencyGraph.Edge) -> Bool { false }

  func reason(for edge: DependencyGraph.Edge, name: (Int) -> String) -> String {
    let source = name(edge.source)
    let target = name(edge.target)
    let order = orders[edge.order]
    let key = order.list.key.displayed
    let last = edge.length > 0 ? order[edge.length - 1].element.summary : ""
    if edge.kind == .writeRead {
      return "\(target) read \(source)'s element \(last) of key \(key)."
    }
    let isObserved = edge.length < order.observed.count
    let append =
      isObserved
      ? order[edge.length] : order.list.appends.last { $0.transaction == edge.target }
    let next = "\(target)'s element \(append?.element.summary ?? "")"
    if edge.kind == .readWrite {
      let seen = edge.length > 0 ? "up to element \(last)" : "while it was empty"
      return "\(source) read key \(key) \(seen), without \(next)."
    }
    let observer = name(order.observers[edge.length + (isObserved ? 1 : 0)])
    return "\(observer) read \(source)'s element \(last) of key \(key)"
      + (isObserved ? ", followed by \(next)." : " without \(next).")
  }
}
