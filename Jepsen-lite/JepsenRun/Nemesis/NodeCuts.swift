internal import JepsenHistory
internal import JepsenReport

/// Determines which nodes the faults of a run cut off, for the charts.
enum NodeCuts {
  static func all(in run: RunRecord) -> [NodeCut] {
    run.faults.flatMap { fault -> [NodeCut] in
      // A fault that was skipped has no schedule line.
      guard let action = (try? FaultSchedule.parse(fault.scheduleLine))?.first?.action,
        fault.startNanoseconds < fault.endNanoseconds
      else { return [] }
      let period = fault.startNanoseconds..<fault.endNanoseconds
      let members = run.nodeStates.filter {
        $0.condition != .absent && $0.startNanoseconds < period.upperBound
          && period.lowerBound <= $0.endNanoseconds
      }
      return extents(of: action, among: Set(members.map(\.node)).sorted()).map {
        NodeCut(node: $0.node, extent: $0.extent, nanoseconds: period)
      }
    }
  }

  /// - Parameter action: A fault with explicit targets.
  static func extents(
    of action: FaultAction, among nodes: [Int]
  ) -> [(node: Int, extent: NodeCut.Extent)] {
    let partition: NetworkPartition
    var isSteady = true
    switch action {
    case .partition(let given): partition = given
    case .slowClocks(let choice, _): partition = .isolate(choice)
    case .flapping(let given, _):
      partition = given
      isSteady = false
    case .rates(_, let choice):
      partition = .isolate(choice)
      isSteady = false
    case .swizzle(let links, _):
      partition = .links(links)
      isSteady = false
    default: return []
    }
    let cuts = partition.cuts(nodes: nodes.max() ?? 1, leader: nil)
    func unreachable(from node: Int) -> [Int] {
      nodes.filter {
        cuts.contains(NodeLink(from: node, to: $0)) || cuts.contains(NodeLink(from: $0, to: node))
      }
    }
    let isolated = nodes.filter { (nodes.count - unreachable(from: $0).count) * 2 <= nodes.count }
    return nodes.compactMap { node in
      if isolated.contains(node) { return (node, isSteady ? .isolated : .partial) }
      return unreachable(from: node).allSatisfy(isolated.contains) ? nil : (node, .partial)
    }
  }
}
