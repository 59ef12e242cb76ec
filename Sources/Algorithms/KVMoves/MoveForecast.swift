package import KVBase
package import KVCommand
internal import KVPlacement

/// Predicts the moves of partition replicas that remain until the cluster map reaches its target
/// placement, assuming that all expected nodes join.
package struct MoveForecast: Sendable {
  package struct Move: Hashable, Sendable {
    package let group: GroupID
    /// The nodes that lose or have already lost their replica, and the nodes that gain one.
    package let from: [NodeID]
    package let to: [NodeID]
    /// The nodes that must all be up for the move to complete.
    package let needs: [NodeID]
  }

  package let moves: [Move]
  private let map: ClusterMap
  /// The final voters of each group.
  private let targets: [[NodeID]]

  /// `map` must belong to a bootstrapped cluster.
  package init(_ map: ClusterMap) {
    var map = map
    for at in map.members.indices where map.members[at].isExpected {
      map.members[at].directoryID = .max
    }
    let targets = [map.targetMetaVoters] + map.targetPlacement.replicas
    moves = targets.indices.dropFirst().compactMap { at in
      let set = map.replicaSets[at]
      let nodes = targets[at]
      let kept = map.members.live(of: set.voters).map(\.node).filter { nodes.contains($0) }
      let move = Move(
        group: GroupID(UInt32(at)), from: set.voters.map(\.node).filter { !kept.contains($0) },
        to: nodes.filter { !kept.contains($0) }, needs: map.nodesNeeded(toMove: set, to: nodes))
      return move.from.isEmpty && move.to.isEmpty ? nil : move
    }
    self.map = map
    self.targets = targets
  }

  /// Returns the number of partition replicas that `node` has after all moves.
  package func load(of node: NodeID) -> Int { targets.dropFirst().count { $0.contains(node) } }

  /// The smallest number of replicas that any partition has after all moves.
  package var copies: Int { targets.dropFirst().map(\.count).min() ?? 0 }

  /// The number of partitions that, after all moves, would lose their majority if a single zone
  /// failed.
  package var partitionsDependingOnAZone: Int {
    targets.dropFirst().count { !map.survivesZoneLoss($0) }
  }

  /// Returns the weaker values of `copies` and `partitionsDependingOnAZone` before and after the
  /// moves. A change that cancels a planned improvement does not fall below them.
  ///
  /// - Parameter lost: Permanently lost nodes, whose replicas protect against no failure.
  package func baseline(without lost: [NodeID]) -> (copies: Int, partitionsDependingOnAZone: Int) {
    let present = map.replicaSets.dropFirst().map { $0.voters.map(\.node) }
    return (
      min(copies, present.map(\.count).min() ?? 0),
      max(partitionsDependingOnAZone, present.count { !map.survivesZoneLoss($0, without: lost) })
    )
  }

  /// Returns each group's redundancy during its move. A joint configuration needs majorities of
  /// both the old and the new voters, so the weaker of the two sets counts.
  package func redundancy(without down: [NodeID], known: [GroupID: [ReplicaID]]) -> [Redundancy] {
    zip(map.redundancy(without: down, known: known), targets).map { present, nodes in
      let next = Redundancy(live: nodes.count { !down.contains($0) }, voters: nodes.count)
      return next.failuresSurvived < present.failuresSurvived ? next : present
    }
  }
}
