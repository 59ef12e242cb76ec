package import KVBase

/// The preferred leader of one group.
package struct LeaderChoice: Hashable, Sendable {
  package var group: GroupID
  package var node: NodeID

  package init(_ group: GroupID, _ node: NodeID) {
    self.group = group
    self.node = node
  }

  /// Encoding: u32 count, then for each choice u32 group, u32 node.
  static func encode(_ choices: [Self], into writer: inout ByteWriter) {
    writer.append(UInt32(choices.count))
    for choice in choices {
      writer.append(choice.group.rawValue)
      writer.append(choice.node.rawValue)
    }
  }

  static func list(from reader: inout ByteReader) throws(WireError) -> [Self] {
    let count = try reader.readCount(limit: Limits.partitions + 1, minimumSize: 8, what: "leaders")
    var choices: [Self] = []
    for _ in 0..<count {
      let group = GroupID(try reader.read(UInt32.self))
      choices.append(Self(group, NodeID(try reader.read(UInt32.self))))
    }
    return choices
  }
}

/// Preferred leaders that override the default, which is each group's first voter.
///
/// The overrides are stored separately instead of reordering the voters, because the first voter
/// also drives the partition's anti-entropy rounds. Unless that voter is declared lost, the role
/// may only change together with the epoch of the replica set.
package struct LeaderChoices: Hashable, Sendable {
  /// Sorted by group ID.
  private var choices: [LeaderChoice] = []
  /// The value of `ClusterMap.lastMove` when the leaders were last chosen. If more replica moves
  /// have been planned since, the leaders are rebalanced once no move or membership change is in
  /// progress.
  package var asOfMove: UInt32 = 0

  init() {}

  subscript(group: GroupID) -> NodeID? {
    get { choices.first { $0.group == group }?.node }
    set {
      choices.removeAll { $0.group == group }
      guard let newValue else { return }
      let at = choices.firstIndex { $0.group > group } ?? choices.count
      choices.insert(LeaderChoice(group, newValue), at: at)
    }
  }

  /// Encoding: the list of choices (`LeaderChoice.encode`), then u32 `asOfMove`.
  func encode(into writer: inout ByteWriter) {
    LeaderChoice.encode(choices, into: &writer)
    writer.append(asOfMove)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    choices = try LeaderChoice.list(from: &reader)
    asOfMove = try reader.read(UInt32.self)
  }
}

extension ClusterMap {
  /// Returns the node that should lead the group in a healthy cluster, or `nil` if the group does
  /// not exist.
  package func preferredLeader(of group: GroupID) -> NodeID? {
    leaderChoices[group] ?? replicaSet(of: group)?.voters.first?.node
  }

  /// Sets the preferred leaders. If any of the nodes is not a voter in its group, nothing changes.
  mutating func setPreferredLeaders(_ choices: [LeaderChoice]) -> CommandResult {
    let areVoters = choices.allSatisfy { choice in
      replicaSet(of: choice.group)?.voters.contains { $0.node == choice.node } ?? false
    }
    guard areVoters else { return .memberRefused(.notAVoter) }
    for choice in choices { leaderChoices[choice.group] = choice.node }
    leaderChoices.asOfMove = lastMove
    advanceEpoch()
    return .done
  }
}
