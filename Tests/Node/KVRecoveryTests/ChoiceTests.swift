import KVBase
import KVCommand
import KVLeaderless
import KVState
import Testing

@testable import KVRecovery

private func replicas(_ nodes: [UInt32]) -> [ReplicaID] {
  nodes.map { ReplicaID(node: NodeID($0)) }
}

@Suite struct LogChoiceTests {
  private func log(
    _ node: UInt32, terms: [UInt64], committed: UInt64 = 0,
    in configuration: GroupConfiguration = GroupConfiguration(voters: replicas([1, 2, 3]))
  ) -> SurvivingLog {
    var outline = LogOutline(baseIndex: .zero, baseTerm: .zero, configuration: configuration)
    for term in terms { outline.append(index: outline.lastIndex.next, term: Term(term)) }
    return SurvivingLog(
      survivor: Int(node), node: NodeID(node), outline: outline, committed: LogIndex(committed))
  }

  @Test func theLastTermDecidesBeforeTheLength() {
    let long = log(1, terms: [1, 1, 1, 1])
    let later = log(2, terms: [1, 2])
    #expect(LogChoice(among: [long, later])?.node == NodeID(2))
    #expect(LogChoice(among: [log(3, terms: [1, 2, 2]), later])?.node == NodeID(3))
  }

  @Test func aLogThatContradictsACommittedEntryLoses() {
    let logs = [log(1, terms: [1, 2], committed: 2), log(2, terms: [1, 3], committed: 1)]
    #expect(LogChoice(among: logs)?.node == NodeID(1))
  }

  @Test func anySurvivorCanConfirmAnEntry() {
    let logs = [
      log(1, terms: [1, 1, 1, 1], committed: 1), log(2, terms: [1, 1, 1], committed: 3),
    ]
    #expect(LogChoice(among: logs)?.unconfirmedEntries == 1)
    #expect(LogChoice(among: [logs[0]])?.unconfirmedEntries == 3)
    #expect(LogChoice(among: logs)?.confirmedIndex == LogIndex(3))
  }

  @Test func aQuarantinedReplicaSuppliesItsLogAndAnotherOneTheState() throws {
    var wrong = log(1, terms: [1, 1, 1], committed: 3)
    wrong.isQuarantined = true
    let choice = try #require(LogChoice(among: [wrong, log(2, terms: [1], committed: 1)]))
    #expect(choice.logSurvivor == 1 && choice.lastIndex == LogIndex(3))
    #expect(choice.survivor == 2 && !choice.isQuarantined)
    #expect(LogChoice(among: [wrong])?.isQuarantined == true)
  }

  @Test func anEmptyLogIsNotASurvivor() { #expect(LogChoice(among: [log(1, terms: [])]) == nil) }

  @Test func aLogIsCompleteOnlyIfEveryMajorityHasASurvivor() {
    let first = log(1, terms: [1])
    let second = log(2, terms: [1])
    var replaced = second
    replaced.isMember = false
    #expect(LogChoice(among: [first, second])?.isComplete == true)
    for logs in [[first], [first, first], [first, replaced], [first, log(4, terms: [1])]] {
      #expect(LogChoice(among: logs)?.isComplete == false)
    }
    let pair = GroupConfiguration(voters: replicas([1, 2]))
    #expect(LogChoice(among: [log(1, terms: [1], in: pair)])?.isComplete == true)
    let joint = GroupConfiguration(voters: replicas([1, 2]), outgoing: replicas([1, 3, 4]))
    #expect(LogChoice(among: [log(1, terms: [1], in: joint)])?.isComplete == false)
  }
}

@Suite struct APChoiceTests {
  private func replica(_ node: UInt32, stable: UInt64 = 0, latest: UInt64 = 0)
    -> SurvivingAPReplica
  {
    var status = APStatus(partition: PartitionID(0))
    status.stable = HybridTime(stable)
    status.fence = HybridTime(stable)
    status.latest = HybridTime(latest)
    return SurvivingAPReplica(
      survivor: Int(node), node: NodeID(node), status: status,
      replicas: ReplicaSet(epoch: Epoch(1), voters: replicas([1, 2, 3])))
  }

  @Test func blankAndHalfCopiedReplicasCountOnlyAsALastResort() {
    let full = replica(1, latest: 9)
    let blank = replica(2)
    let copying = replica(4, latest: 9)
    #expect(APChoice(among: [full, blank, copying])?.nodes == [NodeID(1)])
    #expect(APChoice(among: [blank, copying])?.isPartial == true)
    #expect(APChoice(among: [blank])?.isPartial == false)
    #expect(APChoice(among: [replica(4)]) == nil)
    #expect(APChoice(among: [replica(4, stable: 5, latest: 9)])?.isPartial == false)
  }
}

@Suite struct KeyspaceRepairTests {
  private let map = ClusterMap(forming: 1, members: [], replicaSets: [], defaultMode: .cp)

  @Test func recordsOfUnknownKeyspacesAreKept() {
    let holdings: [KeyspaceRepair.Holding] = [
      .init(keyspace: .default), .init(keyspace: KeyspaceID(2)),
      .init(keyspace: KeyspaceID(3), policy: .siblings),
    ]
    let repair = KeyspaceRepair(map, holdings: holdings, dropped: [], mentioned: [KeyspaceID(5)])
    #expect(repair.map.keyspaces.map(\.name) == ["default", "recovered-2", "recovered-3"])
    #expect(repair.added.map(\.mode) == [.cp, .ap])
    #expect(repair.added.last?.apSettings.conflict == .siblings)
    #expect(repair.map.nextKeyspace == KeyspaceID(6))
  }

  @Test func keysThatHashElsewhereMakeAKeyspacePinned() {
    let partition = PartitionID(3)
    let holdings = [KeyspaceID.default, KeyspaceID(2)].map {
      KeyspaceRepair.Holding(keyspace: $0, partition: partition, isPinned: $0 != .default)
    }
    let repair = KeyspaceRepair(map, holdings: holdings, dropped: [], mentioned: [])
    #expect(repair.map.keyspaces.map(\.pinnedPartition) == [nil, partition])
    #expect(KeyspaceRepair(repair.map, holdings: holdings, dropped: [], mentioned: []).added == [])
  }

  @Test(arguments: [Revision(4), 5, 6])
  func aHeadMayStartAboveItsDescriptorButNotBelow(_ first: Revision) {
    var map = map
    map.keyspaces[0].pinnedPartition = PartitionID(0)
    map.keyspaces[0].history = HistorySettings(retentionSeconds: 0, firstRevision: 5)
    let head = KeyspaceRepair.Holding(
      keyspace: .default, partition: PartitionID(0), isPinned: true,
      history: HistorySettings(retentionSeconds: 0, firstRevision: first))
    let repair = KeyspaceRepair(map, holdings: [head], dropped: [], mentioned: [])
    #expect(repair.added.isEmpty == (first >= 5))
  }

  @Test func aDropInOnePartitionAppliesToAll() {
    let ids = [KeyspaceID.default, KeyspaceID(2)]
    let repair = KeyspaceRepair(
      map, holdings: ids.map { .init(keyspace: $0) }, dropped: ids, mentioned: [])
    #expect(repair.map.keyspaces.isEmpty && repair.removed.map(\.name) == ["default"])
    #expect(repair.map.nextKeyspace == KeyspaceID(3))
  }

  @Test(arguments: [false, true]) func aSwapIsCompletedIfAPartitionHasSeenItsEnd(hasSeen: Bool) {
    var map = map
    let new = KeyspaceDescriptor(id: map.nextKeyspace, name: "default", mode: .cp)
    let steps: [RestoreEntry.Step] = [.stageReplacement(new, replaced: .default), .beginSwap]
    for step in steps { _ = map.apply(RestoreEntry(Epoch(1), step)) }
    let repair = KeyspaceRepair(
      map, holdings: [.init(keyspace: .default), .init(keyspace: new.id)],
      dropped: hasSeen ? [.default] : [], mentioned: [])
    #expect(repair.map.keyspace(named: "default")?.id == (hasSeen ? new.id : .default))
    #expect(repair.added.map(\.id) == (hasSeen ? [] : [new.id]))
  }

  @Test func aDescriptorThatContradictsTheRecordsIsReplaced() {
    var map = map
    map.access.roles = [Role(name: "r", grants: [Grant(.read, .default), Grant(.read, nil)])]
    let repair = KeyspaceRepair(
      map, holdings: [.init(keyspace: .default, policy: .lastWriteWins)], dropped: [], mentioned: []
    )
    #expect(repair.map.keyspaces.map(\.mode) == [.ap])
    #expect(repair.map.access.roles[0].grants == [Grant(.read, nil)])
  }
}
