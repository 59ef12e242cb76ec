import KVAccess
import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVEtcdWire
import KVFrontEnd
import KVLoop
import KVWire
import TestSupport
import Testing

@testable import KVEtcd

@Suite(.ownProcess) struct ProbeServiceTests {
  private let etcd: EtcdFixture

  init() async throws { etcd = try await EtcdFixture() }

  /// Only a reply of the leader lowers the returned revision.
  @Test func aSerializableProbeAsksTheLeaderIfTheReplicaLags() async throws {
    let revision = try await etcd.put("a", "1").revision
    let returned = ReturnedRevisions()
    returned.record(4_000_000_000_000_000_000)
    let probe = KeyspaceProbe(frontEnd: etcd.frontEnd, keyspace: "etcd", returned: returned)
    #expect(await probe.read(isSerializable: true, on: etcd.loop) == nil)
    #expect(Int(returned.mark.revision.rawValue) == revision)
  }

  @Test func timeoutsEndNoStreamWhileTheNodeSeesALeader() async throws {
    try await etcd.put("a", "1")
    let client = try etcd.frontEnd.client(for: .anonymous, on: etcd.loop)
    let options = CallOptions(timeout: .seconds(60))
    guard case .map(let view) = await client.perform(.map, options),
      case .status(let report) = await client.perform(.status(NodeID(1)), options),
      case .health(let own) = await client.perform(.health(NodeID(1)), options)
    else { throw EtcdError.unexpectedReply }
    let frontEnd = FrontEnd()
    let health = PortHealth(
      frontEnd: frontEnd, keyspace: ServedKeyspace(name: "etcd", frontEnd: frontEnd))
    let wasLost = Locked<[Bool]>([])
    // Without a certificate, a read asks for the node's state, and times out if there is none.
    // The third and fifth queries look for a leader after such a timeout.
    var node = FrontEnd.Node(endpoints: [], policy: { AccessPolicy(AccessTable(), .on) })
    node.local.state = {
      wasLost.withLock { $0.append(health.isLeaderLost) }
      let query = wasLost.withLock { $0.count }
      if query == 1 { try? await Task.sleep(for: .nanoseconds(EtcdLimits.leaderWait.nanoseconds)) }
      return query == 3 ? (view.map, report, own) : nil
    }
    frontEnd.nodeStarted(node)
    defer { frontEnd.nodeIsStopping() }
    health.monitorLeader(on: LoopTaskExecutor(loop: etcd.loop))
    let polling = Polling(for: .seconds(60), every: .milliseconds(10))
    _ = try await polling.suspend { wasLost.withLock { $0.contains(true) } }
    #expect(wasLost.withLock { $0.firstIndex(of: true) } == 5)
  }

  @Test func probesFailWithoutALeader() async throws {
    try await etcd.put("a", "1")
    #expect(await etcd.probe("/health") == #"200 {"health":"true","reason":""}"#)
    #expect(
      await etcd.probe("/readyz", "verbose&exclude=serializable_read&exclude=non_learner")
        == "200 [+]data_corruption ok\n[+]linearizable_read ok\nok\n")
    #expect(await etcd.probe("/readyz", method: "POST").hasPrefix("405"))
    let silent = try [EtcdMethod.watch, .keepAlive].map { try etcd.open($0, requiresLeader: true) }
    let tolerant = try etcd.open(.watch, requiresLeader: false)
    etcd.killNode()
    for stream in silent { await #expect(throws: EtcdError.noLeader) { try await stream.next() } }
    #expect(tolerant.isSilent)
    #expect(await etcd.probe("/health") == #"503 {"health":"false","reason":"RAFT NO LEADER"}"#)
    #expect(await etcd.probe("/health", "serializable=true").contains("RANGE ERROR:etcdserver"))
    #expect(
      await etcd.probe("/readyz/linearizable_read")
        == "503 [-]linearizable_read failed: etcdserver: no leader\n\n")
    #expect(await etcd.probe("/livez") == "200 ok\n")
  }
}

@Suite struct HealthTests {
  private let nodes = (1...5).map { NodeID($0) }

  @Test func concurrentCallersShareACheck() async throws {
    let loop = try EventLoop()
    _ = loop.start(name: "check-test")
    defer { loop.stop() }
    let executor = LoopTaskExecutor(loop: loop)
    let check = SharedCheck<Int>()
    let tasks = (1...100).map { number in
      check.run(on: executor, reusingFor: .seconds(3600)) { number }
    }
    for task in tasks { #expect(await task.value == 1) }
    #expect(await check.run(on: executor, reusingFor: .zero) { 2 }.value == 2)
  }

  @Test func anotherNodesFullDiskCountsOnlyIfItStopsWrites() {
    func alarms(_ kind: Alarm.Kind, on affected: [Int]) -> [String] {
      let reports = affected.map {
        HealthReport(
          node: nodes[$0 - 1], groupsWithLeader: 1, groups: 1, isShuttingDown: false,
          alarms: [Alarm(kind, "")])
      }
      return EtcdAlarm.affecting(nodes[0], in: reports, replicas: Array(nodes[..<3])).map(\.text)
    }
    #expect(alarms(.diskFull, on: [1]) == ["memberID:1 alarm:NOSPACE "])
    #expect(alarms(.diskFull, on: [2]).isEmpty)
    #expect(alarms(.diskFull, on: [2, 3]).count == 2)
    #expect(alarms(.divergence, on: [2]) == ["memberID:2 alarm:CORRUPT "])
    #expect(alarms(.diskLow, on: [1, 2, 3]).isEmpty)
  }

  @Test func aNodeWithoutCredentialsEstimatesFromItsLinks() {
    let set = ReplicaSet(epoch: Epoch(1), voters: nodes[..<3].map { ReplicaID(node: $0) })
    var map = ClusterMap(
      forming: 9, members: nodes.map { MemberRecord(node: $0, directoryID: 1, address: "\($0):1") },
      replicaSets: [set, set], defaultMode: .cp)
    func estimate(
      on node: UInt32, links: [UInt32], leader: UInt32? = nil, isSerializable: Bool = false
    ) -> EtcdError? {
      let group = leader.map {
        NodeReport.Group(
          group: GroupID(1), role: .follower, term: Term(1), leader: NodeID($0), commit: .zero,
          applied: .zero, last: .zero, base: .zero, digest: 0)
      }
      let report = NodeReport(
        node: NodeID(node), directoryID: 1, clusterID: 9, epoch: map.epoch, version: "",
        uptimeMilliseconds: 0, logBytes: 0, stateBytes: 0, clientConnections: 0,
        groups: group.map { [$0] } ?? [],
        peers: links.map { .init(node: NodeID($0), link: .connected, sinceMilliseconds: 0) })
      return KeyspaceProbe(frontEnd: FrontEnd(), keyspace: "etcd", returned: ReturnedRevisions())
        .estimate(isSerializable: isSerializable, map, report)
    }
    #expect(estimate(on: 4, links: []) == nil)
    var keyspace = KeyspaceDescriptor(id: map.nextKeyspace, name: "etcd", mode: .cp)
    keyspace.pinnedPartition = PartitionID(0)
    keyspace.history = HistorySettings(retentionSeconds: 60, firstRevision: 1)
    map.keyspaces.append(keyspace)
    #expect(estimate(on: 1, links: [2], leader: 2) == nil)
    #expect(estimate(on: 1, links: [3, 4, 5], leader: 2) == .noLeader)
    #expect(estimate(on: 1, links: [2, 3], leader: 0) == .noLeader)
    #expect(estimate(on: 4, links: [1, 2]) == nil)
    #expect(estimate(on: 4, links: [1, 5]) == .noLeader)
    #expect(estimate(on: 4, links: [1], isSerializable: true) == nil)
    #expect(estimate(on: 4, links: [5], isSerializable: true) == .timedOut)
  }
}
