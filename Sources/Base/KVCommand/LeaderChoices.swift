package import KVBase

/// The node that is to lead a group.
package struct LeaderChoice: Hashable, Sendable {
  package var group: GroupID
  package var node: NodeID

  package init(_ group: GroupID, _ node: NodeID) {
    self.group = group
    self.node = node
  }

  /// u32 count; u32 group, u32 node.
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

/// Preferred leaders that take the place of their groups' first voters.
///
/// They are kept apart from the order of the voters, since the first voter also drives the rounds
/// of the ap plane, and that may change only together with the epoch of the replica set.
package struct LeaderChoices: Hashable, Sendable {
  /// By group.
  private var choices: [LeaderChoice] = []
  /// `ClusterMap.lastMove` when leaders were last chosen. After later moves they are balanced anew.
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

  /// The choices, then u32 number of the move.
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
  /// The node that leads a group when all is well; `nil`: there is no such group.
  package func preferredLeader(of group: GroupID) -> NodeID? {
    leaderChoices[group] ?? replicaSet(of: group)?.voters.first?.node
  }

  /// All or none.
  mutating func prefer(_ choices: [LeaderChoice]) -> CommandResult {
    let areVoters = choices.allSatisfy { choice in
      replicaSet(of: choice.group)?.voters.contains { $0.node == choice.node } ?? false
    }
    guard areVoters else { return .memberRefused(.notAVoter) }
    for choice in choices { leaderChoices[choice.group] = choice.node }
    leaderChoices.asOfMove = lastMove
    changed()
    return .done
  }
}
