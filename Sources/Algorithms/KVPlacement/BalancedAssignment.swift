/// Chooses one node from each of many candidate lists, so that all nodes are chosen about equally
/// often. Used to pick preferred leaders, and to pick the new owners of a leaving node's replicas.
enum BalancedAssignment {
  /// Reorders each list so that the chosen node is first. The node that is already first stays
  /// chosen unless that harms the balance. `loads` is each node's load before any choice.
  ///
  /// This is the semi-matching algorithm of Harvey, Ladner, Lovász and Tamir (2006). While an
  /// alternating path leads from one node to another whose load is lower by at least two, every
  /// choice on the path is shifted to the next node. When no such path remains, the balance is
  /// optimal.
  static func balance(_ lists: inout [[Int]], loads before: [Int]) {
    var loads = before
    for list in lists { if let first = list.first { loads[first] += 1 } }
    while improve(&lists, &loads) {}
  }

  /// Moves one unit of load to a less loaded node, possibly through intermediate nodes. Tries the
  /// most loaded node as the source first. Returns false if the balance cannot be improved.
  private static func improve(_ lists: inout [[Int]], _ loads: inout [Int]) -> Bool {
    // Sort by descending load, then by index, so that every node computes the same result.
    let order = loads.indices.sorted { loads[$0] != loads[$1] ? loads[$0] > loads[$1] : $0 < $1 }
    let chosen = listsByChoice(lists, nodes: loads.count)
    for source in order {
      guard let chain = chain(from: source, lists, loads, chosen) else { continue }
      for step in chain {
        lists[step.list].removeAll { $0 == step.to }
        lists[step.list].insert(step.to, at: 0)
      }
      loads[source] -= 1
      if let last = chain.last { loads[last.to] += 1 }
      return true
    }
    return false
  }

  private static func listsByChoice(_ lists: [[Int]], nodes: Int) -> [[Int]] {
    var chosen = [[Int]](repeating: [], count: nodes)
    for (number, list) in lists.enumerated() {
      if let first = list.first { chosen[first].append(number) }
    }
    return chosen
  }

  private struct Step {
    var list: Int
    var from: Int
    var to: Int
  }

  /// Finds the shortest chain of reassignments (an alternating path) that moves one unit of load
  /// from `source` to a node whose load is lower by at least two.
  private static func chain(
    from source: Int, _ lists: [[Int]], _ loads: [Int], _ chosen: [[Int]]
  ) -> [Step]? {
    var arrival = [Step?](repeating: nil, count: loads.count)
    var queue = [source]
    var next = 0
    while next < queue.count {
      let node = queue[next]
      next += 1
      for number in chosen[node] {
        for candidate in lists[number].dropFirst()
        where candidate != source && arrival[candidate] == nil {
          arrival[candidate] = Step(list: number, from: node, to: candidate)
          guard loads[candidate] > loads[source] - 2 else {
            return path(to: candidate, from: source, arrival)
          }
          queue.append(candidate)
        }
      }
    }
    return nil
  }

  private static func path(to end: Int, from source: Int, _ arrival: [Step?]) -> [Step] {
    var steps: [Step] = []
    var node = end
    while node != source, let step = arrival[node] {
      steps.append(step)
      node = step.from
    }
    return steps.reversed()
  }
}
