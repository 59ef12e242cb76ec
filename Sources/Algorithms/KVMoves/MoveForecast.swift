package import KVBase
package import KVCommand
internal import KVPlacement

/// Everything that has yet to move until a map is settled, if the nodes that it expects come.
package struct MoveForecast: Sendable {
  package struct Move: Hashable, Sendable {
    package let group: GroupID
    /// The nodes that lose their replica, or have lost it, and those that get one.
    package let from: [NodeID]
    package let to: [NodeID]
    /// The move ends only while all of these are up.
    package let needs: [NodeID]
  }

  package let moves: [Move]
  private let map: ClusterMap
  /// The voters of each group in the end.
  private let targets: [[NodeID]]

  /// `map` is formed.
  package init(_ map: ClusterMap) {
    var map = map
    for at in map.members.indices where map.members[at].isExpected {
      map.members[at].incarnation = .max
    }
    let targets = [map.targetMetaVoters] + map.targetPlacement.replicas
    moves = targets.indices.dropFirst().compactMap { at in
      let (set, nodes) = (map.replicaSets[at], targets[at])
      let kept = map.members.live(of: set.voters).map(\.node).filter { nodes.contains($0) }
      let move = Move(
        group: GroupID(UInt32(at)), from: set.voters.map(\.node).filter { !kept.contains($0) },
        to: nodes.filter { !kept.contains($0) }, needs: map.nodesNeeded(toMove: set, to: nodes))
      return move.from.isEmpty && move.to.isEmpty ? nil : move
    }
    self.map = map
    self.targets = targets
  }

  /// Replicas of partitions that a node holds in the end.
  package func load(of node: NodeID) -> Int { targets.dropFirst().count { $0.contains(node) } }

  /// Replicas of each partition in the end.
  package var copies: Int { targets.dropFirst().map(\.count).min() ?? 0 }

  /// Partitions that have, in the end, no majority without one of the zones.
  package var partitionsDependingOnAZone: Int {
    targets.dropFirst().count { nodes in
      let zones = nodes.map { map.member($0)?.zone }
      return zones.contains { zone in zones.count { $0 != zone } <= zones.count / 2 }
    }
  }

  /// Of each group, while it moves: a joint configuration needs majorities of the present voters
  /// and of those to come, so the weaker of the two counts.
  package func redundancy(without down: [NodeID]) -> [Redundancy] {
    zip(map.redundancy(without: down), targets).map { present, nodes in
      let next = Redundancy(live: nodes.count { !down.contains($0) }, voters: nodes.count)
      return next.failuresSurvived < present.failuresSurvived ? next : present
    }
  }
}
