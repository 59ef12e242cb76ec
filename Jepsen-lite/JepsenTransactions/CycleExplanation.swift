internal import JepsenHistory

/// Classifies a dependency cycle and explains each of its edges.
struct CycleExplanation {
  typealias Edge = DependencyGraph.Edge

  private let orders: [VersionOrder]
  /// The transactions of the cycle, followed by the readers that reveal the order of its appends.
  private var transactions: [Int] = []
  private var names: [Int: String] = [:]

  static func anomaly(_ cycle: [Edge], _ orders: [VersionOrder]) -> Anomaly {
    var explanation = CycleExplanation(orders: orders)
    for edge in cycle { _ = explanation.name(edge.source) }
    let steps = cycle.map { explanation.explain($0) }
    let kind: Anomaly.Kind =
      switch cycle.count(where: { $0.kind == .readWrite }) {
      case 0: cycle.contains { $0.kind == .writeRead } ? .informationCycle : .writeCycle
      case 1: .singleAntiDependency
      default: .antiDependencies
      }
    return Anomaly(
      kind: kind, key: orders[cycle[0].order].list.key, transactions: explanation.transactions,
      explanation: steps.map(\.sentence) + ["T1 would have to precede itself."],
      cycle: steps.map(\.label), needsRealTime: cycle.contains { $0.kind == .realTime })
  }

  private init(orders: [VersionOrder]) { self.orders = orders }

  private mutating func name(_ transaction: Int) -> String {
    if let known = names[transaction] { return known }
    transactions.append(transaction)
    let name = "T\(transactions.count)"
    names[transaction] = name
    return name
  }

  private mutating func explain(_ edge: Edge) -> (label: String, sentence: String) {
    let (source, target) = (name(edge.source), name(edge.target))
    let claim = "\(source) precedes \(target), because"
    if edge.kind == .realTime {
      return ("real time", "\(claim) \(source) ended before \(target) started.")
    }
    let order = orders[edge.order]
    let key = order.list.key.displayed
    let last = edge.length > 0 ? order[edge.length - 1].element.summary : ""
    if edge.kind == .writeRead {
      return ("wr on \(key)", "\(claim) \(target) read \(source)'s element \(last) of key \(key).")
    }
    let isObserved = edge.length < order.observed.count
    let append =
      isObserved
      ? order[edge.length] : order.list.appends.last { $0.transaction == edge.target }
    let next = "\(target)'s element \(append?.element.summary ?? "")"
    if edge.kind == .readWrite {
      let seen = edge.length > 0 ? "up to element \(last)" : "while it was empty"
      return ("rw on \(key)", "\(claim) \(source) read key \(key) \(seen), without \(next).")
    }
    let observer = name(order.observers[edge.length + (isObserved ? 1 : 0)])
    return (
      "ww on \(key)",
      "\(claim) \(observer) read \(source)'s element \(last) of key \(key)"
        + (isObserved ? ", followed by \(next)." : " without \(next).")
    )
  }
}
