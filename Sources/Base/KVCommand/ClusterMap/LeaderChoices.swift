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
  /// progress, unless they are gathered.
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

  /// The partitions' groups that prefer the `gatheringNode`.
  package var gatheredGroups: [GroupID] {
    partitionGroups.filter { preferredLeader(of: $0) == gatheringNode }
  }

  /// The nodes on which the leaders can be gathered, best first: active before drained, then by
  /// the number of replicas, then by ID. An apply rule depends on this order.
  package var gatheringCandidates: [NodeID] {
    let ranks = members.filter { !$0.isLeaving }.map { member in
      (member.state == .active ? 0 : 1, -groups(withVoterOn: member.node).count, member.node)
    }
    return ranks.sorted { $0 < $1 }.map(\.2)
  }

  private var partitionGroups: [GroupID] { partitionIDs.map { GroupID(partition: $0) } }

  private func groups(withVoterOn node: NodeID) -> [GroupID] {
    partitionGroups.filter { replicaSets[Int($0.rawValue)].hasVoter(on: node) }
  }

  /// Sets the preferred leaders. If any of the nodes is not a voter in its group, nothing changes.
  mutating func setPreferredLeaders(_ choices: [LeaderChoice]) -> CommandResult {
    let areVoters = choices.allSatisfy { replicaSet(of: $0.group)?.hasVoter(on: $0.node) ?? false }
    guard areVoters else { return .memberRefused(.notAVoter) }
    for choice in choices { leaderChoices[choice.group] = choice.node }
    if gatheringNode != nil, !staysGathered(after: choices) { gatheringNode = nil }
    // A single choice is the exception of `kvctl leader move`.
    if choices.count != 1 { gatheringZone = nil }
    leaderChoices.asOfMove = lastMove
    advanceEpoch()
    return .done
  }

  /// Tells `kvctl leader move` from `kvctl leader balance`, which send the same command in earlier
  /// releases too. A move has one choice. A balance with one choice leaves the node an even share.
  private func staysGathered(after choices: [LeaderChoice]) -> Bool {
    guard choices.count == 1 else { return false }
    let evenShare = (partitions + members.count - 1) / members.count
    return choices[0].group == .meta || choices[0].node == gatheringNode
      || gatheredGroups.count > evenShare
  }

  mutating func gatherLeaders(on node: NodeID) -> CommandResult {
    guard let member = member(node) else { return .memberRefused(.unknown) }
    guard !member.isLeaving else { return .memberRefused(.leaving) }
    setGatheringNode(node)
    gatheringZone = nil
    advanceEpoch()
    return .done
  }

  mutating func gatherLeaders(in zone: String, _ choices: [LeaderChoice]) -> CommandResult {
    let result: CommandResult = setPreferredLeaders(choices)
    guard case .done = result else { return result }
    gatheringNode = nil
    gatheringZone = zone
    return .done
  }

  /// Also stores a choice for each partition, so that clients of earlier releases see the layout.
  mutating func setGatheringNode(_ node: NodeID?) {
    gatheringNode = node
    guard let node else { return }
    for group in groups(withVoterOn: node) { leaderChoices[group] = node }
  }

  mutating func updatePreferredLeader(of group: GroupID, movedFrom former: ReplicaSet) {
    let set = replicaSets[Int(group.rawValue)]
    if let chosen = leaderChoices[group], !set.hasVoter(on: chosen) { leaderChoices[group] = nil }
    guard let node = gatheringNode, group != .meta, set.hasVoter(on: node) else { return }
    // If the node already was a voter, another choice is the operator's exception.
    if leaderChoices[group] == nil || !former.hasVoter(on: node) { leaderChoices[group] = node }
  }
}
