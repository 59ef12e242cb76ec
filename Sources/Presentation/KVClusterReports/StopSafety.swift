package import KVBase
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The output of `kvctl health --safe-to-stop`: the groups that have no quorum without a node or
/// a zone.
///
/// The cluster map decides which replicas count, so a refilling disk or an incomplete ap replica
/// does not, and a moving group needs a quorum on both sides. The reports decide which of those
/// replicas have caught up.
package struct StopSafety: ClusterListing {
  /// The maximum number of partitions that the text names. The JSON has all of them.
  private static let namedPartitions = 32

  private let selection: NodeSelection
  private var groups: [GroupID] = []
  private var reasons: [String] = []
  /// The ap keyspaces whose default level needs the node. They do not make a stop unsafe.
  private var keyspacesAtAll: [String] = []
  /// See `HolderReport.summary`. Held writes are durable, so they do not make a stop unsafe.
  private var held: [String] = []
  /// Whether one of the groups has a majority now, and may later keep it without the node.
  package private(set) var isWorthWaiting = false
  /// Whether every one of the groups has too few other replicas to ever keep its majority.
  package private(set) var isFinal = false

  package var isSafe: Bool { groups.isEmpty && reasons.isEmpty }

  /// The result if the cluster's status is unknown.
  package init(_ selection: NodeSelection, problem: String) {
    self.selection = selection
    reasons = [problem]
  }

  /// - Parameters:
  ///   - earlier: A replica has caught up if it has the entries that were committed in this status.
  ///     Under load, simultaneous reports differ even between healthy replicas.
  ///   - unfit: The nodes that respond, but do not serve yet, are shutting down, or have a full or
  ///     stalled disk.
  package init(
    _ selection: NodeSelection, _ status: ClusterStatus, earlier: ClusterStatus, unfit: [NodeID]
  ) {
    self.selection = selection
    let map = status.view.map
    let nodes = selection.nodes(in: map)
    held = nodes.compactMap { node in
      let summary = status.report(of: node)?.holder?.summary ?? ""
      return summary.isEmpty ? nil : "\(node) \(summary)"
    }
    let holdsPartitions = map.replicaSets.dropFirst().contains {
      ($0.voters + $0.incoming).contains { nodes.contains($0.node) }
    }
    if holdsPartitions {
      let affected = map.keyspaces.filter { $0.mode == .ap && $0.apSettings.level == .all }
      keyspacesAtAll = affected.map(\.name).sorted()
    }
    let peers = status.rows.flatMap { $0.report?.peers ?? [] }.filter { $0.link == .connected }
    // A node that seems stopped may be running across a network partition, so it is checked too.
    let stopped = status.unresponsive.filter { silent in !peers.contains { $0.node == silent } }
    let drained = map.members.filter { $0.state == .drained }.map(\.node)
    let current = CurrentReplicas(status, committed: earlier.commits)
    let present = map.redundancy(without: stopped, known: current.knownVoters)
    let after = current.redundancy(without: status.unresponsive + drained + unfit + nodes)
    let isSettled = MovePlan.isSettled(map)
    var behind = Set<NodeID>()
    var refilling = Set<NodeID>()
    var small = 0
    for (at, set) in map.replicaSets.enumerated() {
      let replicas = set.voters + set.incoming + (set.move?.leaving ?? [])
      let live = map.members.live(of: replicas)
      guard live.contains(where: { nodes.contains($0.node) }) else { continue }
      guard after[at].failuresSurvived < 0 else { continue }
      groups.append(GroupID(UInt32(at)))
      behind.formUnion(current.lagging[at])
      refilling.formUnion(replicas.filter { !live.contains($0) }.map(\.node))
      if isSettled, set.voters.count(where: { !nodes.contains($0.node) }) <= set.voters.count / 2 {
        small += 1
      } else if present[at].failuresSurvived >= 0, !nodes.allSatisfy(stopped.contains) {
        isWorthWaiting = true
      }
    }
    guard !groups.isEmpty else { return }
    isFinal = small == groups.count
    let causes = [
      ("Not responding", status.unresponsive), ("Drained", drained),
      (CurrentReplicas.unfitCause, unfit),
      ("Behind or without a leader", Array(behind)),
      (CurrentReplicas.linkCause, Array(Set(current.brokenLinks.joined()))),
      ("Lost disk that is not refilled yet", Array(refilling)),
    ]
    for (cause, affected) in causes {
      let others = affected.filter { !nodes.contains($0) }.sorted()
      if !others.isEmpty { reasons.append("\(cause): \(others.listed)") }
    }
    if small > 0 { reasons.append(finalCause) }
    if !isSettled { reasons.append("Replica moves are unfinished; see 'kvctl moves'") }
  }

  private var finalCause: String {
    switch selection {
    case .node: "A group with one or two replicas needs all of them"
    case .zone: "A group needs a zone that has at least half of its replicas"
    }
  }

  package var summary: String {
    guard !isSafe else { return "\(selection) is safe to stop." }
    let partitions = groups.filter { $0 != .meta }.map(\.label)
    var names = groups.contains(.meta) ? ["the meta group"] : []
    if !partitions.isEmpty {
      let more = partitions.count - Self.namedPartitions
      names.append(
        (partitions.count == 1 ? "partition " : "partitions ")
          + partitions.prefix(Self.namedPartitions).joined(separator: ", ")
          + (more > 0 ? " and \(more) more" : ""))
    }
    let loss = names.isEmpty ? "" : ": \(names.joined(separator: " and ")) would have no quorum"
    return (["\(selection) is not safe to stop\(loss)"] + reasons).joined(separator: ". ") + "."
  }

  package var warnings: [String] {
    held.map { "\($0), which no client can read until it returns" }
      + keyspacesAtAll.map {
        "keyspace '\($0)' has the default level all, so requests at that level fail in the "
          + "partitions of \(selection) while it is stopped"
      }
  }

  package func text(width: Int) -> String { TextLayout.sentences([summary], width: width) }

  package func json() -> JSON {
    .object([
      "node": .text("\(selection)"), "safe": .bool(isSafe),
      "worth_waiting": .bool(isWorthWaiting), "meta": .bool(groups.contains(.meta)),
      "partitions": .array(groups.filter { $0 != .meta }.map(\.partitionJSON)),
      "detail": .text(summary), "warnings": .array(warnings.map { .text($0) }),
    ])
  }
}
