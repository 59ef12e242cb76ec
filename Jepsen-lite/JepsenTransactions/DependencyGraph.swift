internal import JepsenHistory

/// The constraints on a serial order of the committed transactions.
///
/// The first nodes are the transactions, numbered as in the history. The others are *junctions*,
/// which stand for many-to-many dependencies and keep the size of the graph linear.
struct DependencyGraph {
  struct Kinds: OptionSet {
    let rawValue: UInt8

    /// The target wrote after the source did.
    static let writeWrite = Kinds(rawValue: 1)
    /// The target read the source's write.
    static let writeRead = Kinds(rawValue: 2)
    /// An anti-dependency: the source's read lacks the target's write.
    static let readWrite = Kinds(rawValue: 4)
    /// The source ended before the target started.
    static let realTime = Kinds(rawValue: 8)
    /// An edge from a junction. It continues the dependency that entered the junction.
    static let continuation = Kinds(rawValue: 16)
    static let all = Kinds(rawValue: 31)
  }

  struct Edge {
    var source: Int
    var target: Int
    var kind: Kinds
    /// For lists, the index of the version order and the length of the list between the two
    /// transactions. For registers, `order` identifies the reason.
    var order = 0
    var length = 0
  }

  let transactionCount: Int
  private(set) var nodeCount: Int
  /// Sorted by source.
  private(set) var edges: [Edge] = []
  private var firstEdges: [Int] = []
  /// A transaction with an unknown outcome committed if one of its appends was read. Otherwise it
  /// is left out, which only removes constraints.
  private(set) var isCommitted: [Bool]

  init(
    _ history: [HistoryOperation], _ orders: [VersionOrder], _ anomalies: inout Anomalies,
    _ level: Isolation = .strictSerializable
  ) {
    transactionCount = history.count
    nodeCount = history.count
    isCommitted = history.map { $0.outcome == .ok }
    for order in orders {
      for position in order.observed.indices { isCommitted[order[position].transaction] = true }
    }
    for (number, order) in orders.enumerated() { addDependencies(order, number, level, &anomalies) }
    if level.usesRealTime { addRealTime(history) }
    sortEdges()
  }

  /// Takes dependencies that were inferred elsewhere, and adds real time if `level` requires it.
  init(
    _ history: [HistoryOperation], isCommitted: [Bool], junctions: Int, edges: [Edge],
    _ level: Isolation
  ) {
    transactionCount = history.count
    nodeCount = history.count + junctions
    self.isCommitted = isCommitted
    self.edges = edges
    if level.usesRealTime { addRealTime(history) }
    sortEdges()
  }

  /// Keeps the cycles of `graph` that have no two consecutive anti-dependencies. Snapshot isolation
  /// forbids exactly these (Cerone and Gotsman, 2016).
  ///
  /// Each transaction gets a second node, which anti-dependencies enter and cannot leave. `graph`
  /// has no real time, so all of its junctions belong to anti-dependencies.
  init(separating graph: DependencyGraph) {
    let count = graph.transactionCount
    transactionCount = 2 * count
    nodeCount = graph.nodeCount + count
    isCommitted = graph.isCommitted + graph.isCommitted
    for edge in graph.edges {
      let isAnti = edge.kind == .readWrite || edge.kind == .continuation
      let target = edge.target + (isAnti ? count : 0)
      if edge.kind != .continuation { add(edge.source, target, edge.kind, edge.order, edge.length) }
      if edge.kind != .readWrite {
        add(edge.source + count, target, edge.kind, edge.order, edge.length)
      }
    }
    sortEdges()
  }

  var hasCycle: Bool {
    let components = components(.all)
    return edges.contains { components[$0.source] == components[$0.target] }
  }

  func edgeIndexes(from node: Int) -> Range<Int> { firstEdges[node]..<firstEdges[node + 1] }

  private mutating func add(
    _ source: Int, _ target: Int, _ kind: Kinds, _ order: Int = 0, _ length: Int = 0
  ) {
    guard source != target else { return }
    edges.append(Edge(source: source, target: target, kind: kind, order: order, length: length))
  }

  private mutating func addDependencies(
    _ order: VersionOrder, _ number: Int, _ level: Isolation, _ anomalies: inout Anomalies
  ) {
    let count = order.observed.count
    guard !order.list.reads.isEmpty else { return }
    var firstPositions: [Int: Int] = [:]
    for position in 0..<count {
      let append = order[position]
      if append.previous == nil { firstPositions[append.transaction] = position }
      guard position > 0 else { continue }
      add(order[position - 1].transaction, append.transaction, .writeWrite, number, position)
    }
    var finalReaders: [Int] = []
    for read in order.list.reads {
      let reader = read.transaction
      let length = read.externalCount
      let key = order.list.key
      if level.hasStableReads, let own = firstPositions[reader], own < length {
        anomalies.add(
          .inconsistent, key: key, [reader],
          "T1 read element \(order[own].element.summary) from key \(key.displayed) before it"
            + " appended that element.")
        continue
      }
      if length > 0 {
        let last = order[length - 1]
        add(last.transaction, reader, .writeRead, number, length)
        if !last.isFinal, last.transaction != reader {
          anomalies.add(
            .intermediateRead, key: key, [reader, last.transaction],
            "T1 read key \(key.displayed) up to element \(last.element.summary). T2 appended that"
              + " element and then another, so T1 saw only part of T2.")
          continue
        }
      }
      if length < count {
        add(reader, order[length].transaction, .readWrite, number, length)
      } else if finalReaders.last != reader {
        finalReaders.append(reader)
      }
    }
    addUnobserved(order, number, finalReaders, &anomalies)
  }

  /// Orders the unobserved appends after the last observed one, and after the transactions that
  /// read the longest version of the list.
  private mutating func addUnobserved(
    _ order: VersionOrder, _ number: Int, _ readers: [Int], _ anomalies: inout Anomalies
  ) {
    let writers = order.unobserved(isCommitted).map(\.transaction)
    guard !writers.isEmpty else { return }
    let count = order.observed.count
    let key = order.list.key
    let junction = nodeCount
    nodeCount += 1
    for writer in writers {
      if count > 0 { add(order[count - 1].transaction, writer, .writeWrite, number, count) }
      add(junction, writer, .continuation)
    }
    let writerSet = Set(writers)
    var updater: Int?
    for reader in readers {
      if !writerSet.contains(reader) {
        add(reader, junction, .readWrite, number, count)
      } else if let updater {
        anomalies.add(
          .lostUpdate, key: key, [updater, reader],
          cycle: Array(repeating: "rw on \(key.displayed)", count: 2),
          "T1 and T2 read the same version of key \(key.displayed), and both appended to it."
            + " Neither saw the other's append, so each must precede the other.")
      } else {
        // A path through the junction would lead back to this transaction.
        updater = reader
        for writer in writers { add(reader, writer, .readWrite, number, count) }
      }
    }
  }

  /// Adds a chain of junctions, one for each end time. A transaction leads to the junction of its
  /// end, and follows the last junction before its start.
  private mutating func addRealTime(_ history: [HistoryOperation]) {
    var ends: [(time: UInt64, transaction: Int)] = []
    var starts: [(time: UInt64, transaction: Int)] = []
    for (transaction, operation) in history.enumerated() where isCommitted[transaction] {
      starts.append((operation.startNanoseconds, transaction))
      // A transaction with an unknown outcome may commit after its client has stopped waiting.
      if operation.outcome == .ok, let end = operation.endNanoseconds {
        ends.append((end, transaction))
      }
    }
    ends.sort { $0.time < $1.time }
    starts.sort { $0.time < $1.time }
    for (rank, end) in ends.enumerated() {
      add(end.transaction, nodeCount + rank, .realTime)
      if rank > 0 { add(nodeCount + rank - 1, nodeCount + rank, .continuation) }
    }
    var ended = 0
    for start in starts {
      while ended < ends.count, ends[ended].time < start.time { ended += 1 }
      if ended > 0 { add(nodeCount + ended - 1, start.transaction, .continuation) }
    }
    nodeCount += ends.count
  }

  private mutating func sortEdges() {
    firstEdges = Array(repeating: 0, count: nodeCount + 1)
    for edge in edges { firstEdges[edge.source + 1] += 1 }
    for node in 0..<nodeCount { firstEdges[node + 1] += firstEdges[node] }
    var next = firstEdges
    let unsorted = edges
    for edge in unsorted {
      edges[next[edge.source]] = edge
      next[edge.source] += 1
    }
  }

  /// Numbers the strongly connected components of the subgraph with edges of the given kinds. This
  /// is Tarjan's algorithm with an explicit stack, because a path can span the whole history. No
  /// path leads to a component with a higher number.
  func components(_ kinds: Kinds) -> [Int] {
    var component = Array(repeating: -1, count: nodeCount)
    var rank = component
    var low = component
    var open: [Int] = []
    var path: [(node: Int, edge: Int)] = []
    var visited = 0
    var finished = 0
    for root in 0..<nodeCount where rank[root] < 0 {
      path.append((root, firstEdges[root]))
      while let (node, index) = path.last {
        if rank[node] < 0 {
          rank[node] = visited
          low[node] = visited
          visited += 1
          open.append(node)
        }
        if index < firstEdges[node + 1] {
          path[path.count - 1].edge += 1
          let target = edges[index].target
          guard kinds.contains(edges[index].kind), component[target] < 0 else { continue }
          if rank[target] < 0 {
            path.append((target, firstEdges[target]))
          } else {
            low[node] = min(low[node], rank[target])
          }
          continue
        }
        path.removeLast()
        if let parent = path.last?.node { low[parent] = min(low[parent], low[node]) }
        while low[node] == rank[node], component[node] < 0, let member = open.popLast() {
          component[member] = finished
        }
        finished += 1
      }
    }
    return component
  }
}
