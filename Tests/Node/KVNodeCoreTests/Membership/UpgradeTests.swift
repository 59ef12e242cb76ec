import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

@Suite struct UpgradeTests {
  private func report(_ cluster: TestCluster, _ at: Int, _ action: UpgradeAction = .report) throws
    -> UpgradeReport
  {
    guard case .admin(.upgrade(let report))? = try cluster.roundTrip(at, Request(.upgrade(action)))
    else {
      throw StorageError.misuse("node \(at + 1) sent no upgrade report")
    }
    return report
  }

  private func versions(_ cluster: TestCluster) throws -> [UInt16] {
    try cluster.nodes.indices.map { try report(cluster, $0).appliedVersion }
  }

  /// A cluster of the previous version in which only the third node holds the upgrade.
  private func held(mode: KeyspaceMode = .cp) throws -> TestCluster {
    let cluster = try TestCluster {
      $0.holdsUpgrade = true
      $0.defaultMode = mode
    }
    try cluster.run(milliseconds: 2000)
    for at in 0..<2 { _ = try report(cluster, at, .release) }
    try cluster.run(milliseconds: 2000)
    return cluster
  }

  /// Sends a HELLO to a node on a new connection, and returns the response.
  private func greet(
    _ cluster: TestCluster, as role: Hello.Role, on connection: ConnectionID, at: Int = 0,
    highest: UInt16 = 11
  )
    throws -> Frame?
  {
    var hello = Hello(
      role: role, clusterID: 0, creationDigest: cluster.nodes[0].configuration.creationDigest,
      node: NodeID(role == .node ? 3 : 0), directoryID: role == .node ? 3000 : 0,
      isEmptyNode: false, software: "test")
    hello.highestVersion = highest
    var writer = ByteWriter()
    hello.encode(into: &writer)
    try cluster.nodes[at].feed(.accepted(connection, from: "test"), cluster.now)
    try cluster.nodes[at].feed(
      .frame(connection, Frame(type: .hello, stream: 0, payload: writer.take())), cluster.now)
    return cluster.nodes[at].frames.last { $0.0 == connection }?.1
  }

  @Test func aNewClusterStartsAtTheNewestVersion() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 2000)
    #expect(try versions(cluster) == [6, 6, 6])
    #expect(cluster.nodes.allSatisfy { $0.directoryVersion == .newest })
  }

  @Test(.fullOnly) func oneHoldKeepsTheVersionAcrossARestart() throws {
    let cluster = try held()
    try cluster.restart(2, losingPower: true)
    try cluster.run(milliseconds: 5000)
    #expect(
      try cluster.nodes.indices.map { try report(cluster, $0).isHeld } == [false, false, true])
    #expect(try versions(cluster) == [5, 5, 5])
    _ = try report(cluster, 2, .release)
    try cluster.run(milliseconds: 1000)
    #expect(try versions(cluster) == [6, 6, 6])
  }

  @Test(.fullOnly) func aHoldThatIsSetLaterReachesConnectedNodes() throws {
    let cluster = try held()
    _ = try report(cluster, 1, .hold)
    try cluster.run(milliseconds: 100)
    _ = try report(cluster, 2, .release)
    try cluster.run(milliseconds: 3000)
    #expect(try versions(cluster) == [5, 5, 5])
  }

  @Test(.fullOnly, arguments: [(11, 5), (12, 6)] as [(UInt16, UInt16)])
  func theVersionWaitsForAMemberThatIsDownOrOlder(highest: UInt16, expected: UInt16) throws {
    let cluster = try held()
    try cluster.setDown(2)
    try cluster.run(milliseconds: 5000)
    let leader = try #require(cluster.leader(of: GroupID.meta))
    #expect(try report(cluster, leader).clusterVersion == 5)
    let response = try greet(cluster, as: .node, on: ConnectionID(77), at: leader, highest: highest)
    #expect(response?.type == .hello)
    try cluster.run(milliseconds: 1000)
    #expect(try report(cluster, leader).clusterVersion == expected)
  }

  @Test func anOlderNodeIsRefusedAfterTheRaise() throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 2000)
    try cluster.setDown(2)
    let response = try #require(try greet(cluster, as: .node, on: ConnectionID(77)))
    #expect(response.type == .goaway)
    let goaway = try Goaway(decoding: response.payload)
    #expect(goaway.reason == .version && !goaway.isFromOldRelease)
  }

  @Test(arguments: [(11, .fifth), (12, .sixth)] as [(UInt16, ClusterVersion)])
  func anOlderClientSeesItsOwnVersion(highest: UInt16, expected: ClusterVersion) throws {
    let cluster = try TestCluster()
    try cluster.run(milliseconds: 2000)
    #expect(try greet(cluster, as: .client, on: ConnectionID(77), highest: highest)?.type == .hello)
    var core = cluster.nodes[0].core
    var outputs = NodeOutputs()
    let caller = Caller(connection: ConnectionID(77), stream: 1)
    core.step(.request(Request(.map), from: caller), now: cluster.now, into: &outputs)
    guard case .map(let view)? = outputs.replies.first?.reply else {
      throw WireError.invalid("map")
    }
    #expect(view.map.version == expected)
  }

  @Test(arguments: [ConflictPolicy.counter, .set])
  func anOlderClientNeitherSeesNorChangesAMergeableKeyspace(conflict: ConflictPolicy) throws {
    let (cluster, _) = try TestCluster.withAPKeyspace(APSettings(conflict: conflict))
    let leader: Int = try #require(cluster.leader(of: GroupID.meta))
    let old = try TestConnection(cluster, at: leader, version: 11)
    let new = try TestConnection(cluster, at: leader)
    func names(seenBy client: TestConnection) throws -> [String] {
      guard case .map(let view)? = try client.roundTrip(Request(.map)) else { return [] }
      return view.map.keyspaces.map(\.name) + (view.map.staged.map { [$0.descriptor.name] } ?? [])
    }
    let changes: [MetaCommand] = [
      .createKeyspace(name: "carts", mode: .cp), .createPinnedKeyspace(name: "carts"),
      .createHistoryKeyspace(name: "carts", retentionSeconds: 60), .dropKeyspace(name: "carts"),
      .setDefaultLevel(name: "carts", .one), .setSloppy(name: "carts", false),
    ]
    for change in changes {
      let failure: Failure? = try old.roundTrip(cluster.mutation(.meta(change)))?.refusal
      #expect(failure?.notStarted == true && failure?.code == .unimplemented, "\(change)")
    }
    let backup = Request(.backup(BackupRequest(attempt: 1, .hold(.meta))))
    #expect(try old.roundTrip(backup)?.refusal?.message.contains("too old to back up") == true)

    _ = try old.send(cluster.mutation(.meta(.createKeyspace(name: "plain", mode: .ap))))
    try cluster.run(milliseconds: 200)
    _ = try new.send(staging(conflict, in: cluster))
    try cluster.run(milliseconds: 200)
    #expect(try names(seenBy: old).sorted() == ["default", "plain"])
    #expect(try names(seenBy: new).sorted() == ["carts", "default", "plain", "staged"])
  }

  /// The first step of the restore of one keyspace.
  private func staging(_ conflict: ConflictPolicy, in cluster: TestCluster) -> Request {
    let map: ClusterMap = cluster.nodes[0].core.map
    let keyspace = KeyspaceDescriptor(
      id: map.nextKeyspace, name: "staged", mode: .ap, apSettings: APSettings(conflict: conflict))
    return Request(.restore(.entry(RestoreEntry(map.epoch, .stage(keyspace)))), group: .meta)
  }

  @Test func aNodeAcceptsNoMergeableKeyspaceBelowTheSixthVersion() throws {
    let cluster = try held()
    let leader: Int = try #require(cluster.leader(of: GroupID.meta))
    for conflict in [ConflictPolicy.counter, .set] {
      let settings = APSettings(conflict: conflict)
      let create = cluster.mutation(.meta(.createKeyspace(name: "a", mode: .ap, quorum: settings)))
      for request in [create, staging(conflict, in: cluster)] {
        let failure: Failure? = try cluster.roundTrip(leader, request)?.refusal
        #expect(failure?.message.contains("needs cluster version 6") == true)
      }
    }
  }

  @Test func apReplicasChangeVersionAtARecordOfTheirOwnLog() throws {
    let cluster = try held(mode: .ap)
    func stored() throws -> [ClusterVersion] {
      try cluster.nodes.map { node in
        let row = try node.machines.store.makeView().get(StateKey(PartitionID(0)).meta(.progress))
        return try row.map { try APRowFormat.progress($0).version } ?? .first
      }
    }
    #expect(try stored() == [.fifth, .fifth, .fifth])
    _ = try report(cluster, 2, .release)
    try cluster.run(milliseconds: 1000)
    try cluster.restart(1, losingPower: true)
    #expect(try stored() == [.newest, .newest, .newest])
  }
}
