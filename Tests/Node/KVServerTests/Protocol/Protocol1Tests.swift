import KVBase
import KVCommand
import KVProtocol1
import KVWire
import TestSupport
import Testing

/// The translation between protocol 1 and the current protocol.
@Suite(.ownProcess) struct Protocol1Tests {
  private let recording: Protocol1Recording
  private let receipt = Receipt(
    served: .commit, node: NodeID(1), group: GroupID(1), term: Term(1), index: LogIndex(2),
    replicas: 1)
  /// The cluster map of the recorded node.
  private var map: ClusterMap

  init() throws {
    recording = try Protocol1Recording()
    let member = MemberRecord(
      node: NodeID(1), directoryID: 0xb3ac_5060_ac02_5d68, address: "127.0.0.1:18201")
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: member.node)])
    map = ClusterMap(
      forming: 0x025f_b0ea_a8e2_341b, members: [member], replicaSets: [set, set], defaultMode: .cp)
    map.epoch = Epoch(3)
  }

  private func encoded(_ reply: Reply) -> Bytes {
    var writer = ByteWriter()
    Protocol1Reply.encode(reply, into: &writer)
    return writer.take()
  }

  // MARK: Recorded bytes

  @Test func theHandshakeHasTheRecordedBytes() throws {
    let recorded = try recording.payload("hello-of-a-node")
    let hello = try #require(Protocol1Handshake.translate(hello: recorded))
    var writer = ByteWriter()
    Protocol1Handshake.encode(.hello, hello, into: &writer)
    #expect(writer.take() == recorded)

    let message = "node 2 is not among the peers of node 1: give all nodes the same --peers"
    Goaway(.notAMember, message).encode(into: &writer)
    let goaway = writer.take()
    Protocol1Handshake.encode(.goaway, goaway, into: &writer)
    #expect(try writer.take() == recording.payload("goaway"))
  }

  @Test func aHelloOfTheCurrentProtocolIsNotTranslated() throws {
    let client = try recording.payload("hello-of-a-client")
    let current = try #require(Protocol1Handshake.translate(hello: client))
    #expect(Protocol1Handshake.translate(hello: current) == nil)
  }

  @Test func theMapHasTheRecordedBytes() throws {
    let view = ClusterView(map: map, leaders: [NodeID(1), NodeID(1)])
    #expect(try encoded(.map(view)) == recording.payload("map-reply"))
  }

  @Test func statusAndHealthHaveTheRecordedBytes() throws {
    let groups = [(0, 3, 0xd173_19e2_a3bf_8464), (1, 1, 0x0177_f9a6_b3f5_bbc7)].map {
      (group: UInt32, index: UInt64, digest: UInt64) in
      NodeReport.Group(
        group: GroupID(group), role: .leader, term: Term(1), leader: NodeID(1),
        commit: LogIndex(index), applied: LogIndex(index), last: LogIndex(index), base: .zero,
        digest: digest)
    }
    var report = NodeReport(
      node: NodeID(1), directoryID: map.members[0].directoryID, clusterID: map.clusterID,
      epoch: map.epoch, version: "0.1.0", uptimeMilliseconds: 1208, logBytes: 720, stateBytes: 0,
      clientConnections: 1, load: 500, groups: groups, peers: [], waitsFor: "node 2")
    #expect(try encoded(.admin(.status(report))) == recording.payload("status-reply"))
    report.peers = [.init(node: NodeID(2), link: .refused, sinceMilliseconds: 5)]
    #expect(
      encoded(.admin(.status(report))).hexadecimal.hasSuffix("0000000100000002000000000000000005"))

    let health = HealthReport(
      node: NodeID(1), groupsWithLeader: 2, groups: 2, isShuttingDown: false, waitsFor: "node 2")
    #expect(try encoded(.admin(.health(health))) == recording.payload("health-reply"))
  }

  // MARK: Requests

  @Test(arguments: ["put", "incr", "delete", "get", "multi-get", "scan"])
  mutating func anAPKeyspaceIsRejected(call: String) throws {
    map.keyspaces[0].mode = .ap
    let result = Protocol1Request.translate(try recording.payload("\(call)-request"), map: map)
    let failure = try #require(throws: Failure.self) { try result.get() }
    #expect(failure.code == .unimplemented && failure.reason == .wrongMode && failure.notStarted)
    #expect(failure.message.contains("ap keyspace 'default'"))
  }

  @Test func allMetadataButTheEpochIsKept() throws {
    func request(_ name: String) throws -> Request {
      let payload = try recording.payload("\(name)-request")
      #expect(try Request(decoding: payload).epoch == map.epoch)
      return try Request(decoding: Protocol1Request.translate(payload, map: map).get())
    }
    let stale = try request("get-stale")
    #expect(stale.epoch == nil && stale.deadline == .microseconds(0x4c_4263))
    #expect(stale.consistency == .stale && stale.maximumAge == .seconds(3600))
    #expect(try request("get-session").after == LogIndex(1))
    #expect(try request("scan").group == GroupID(1))
  }

  @Test func aRequestThatProtocol1LacksIsMalformed() throws {
    let put = try recording.payload("put-request")
    var append = put.array
    append[26] = 4
    for payload in [Bytes(append), Bytes([2, 4, 0]), put[0..<40], Bytes()] {
      let result = Protocol1Request.translate(payload, map: map)
      #expect(try #require(throws: Failure.self) { try result.get() }.reason == .malformed)
    }
  }

  // MARK: Replies that protocol 1 lacks

  @Test func aRedirectKeepsItsLeaderAndLosesItsRoute() throws {
    let redirect = Failure(
      .unavailable, .notReplica, notStarted: true, String(repeating: "x", count: 2000),
      leader: NodeID(4), retryAfter: .milliseconds(20),
      route: GroupRoute(group: GroupID(1), epoch: Epoch(9), replicas: []))
    let failure = try Protocol1Failure(encoded(.failed(redirect)))
    #expect(failure.code == .unavailable && failure.reason == 4 && failure.notStarted)
    #expect(failure.leader == 4 && failure.retryAfterMilliseconds == 20)
  }

  /// The client must neither retry these nor report them as a failed condition.
  @Test func aLockedKeyAndAClockThatIsAheadEndTheCall() throws {
    let ahead = Failure(.failedPrecondition, .createdAhead, notStarted: true, "clock", renewAt: 5)
    let replies: [(Reply, String)] = [
      (.applied(.locked(saga: "order-7"), receipt), "locked by saga 'order-7'"),
      (.applied(.sequenceReused, receipt), "sequence number"), (.failed(ahead), "clock"),
    ]
    for (reply, text) in replies {
      let failure = try Protocol1Failure(encoded(reply))
      #expect(failure.code == .aborted && failure.reason == 12 && failure.notStarted)
      #expect(failure.message.contains(text))
    }
  }

  @Test func otherNewRepliesBecomeErrors() throws {
    let replies: [(Reply, StatusCode, reason: UInt8, notStarted: Bool)] = [
      (.failed(Failure(.unavailable, .clock, notStarted: true, "")), .unavailable, 0, true),
      (.read(.tooLarge, receipt), .resourceExhausted, 0, true),
      (.applied(.createdAhead(renewAt: 5), receipt), .resourceExhausted, 7, true),
      (.applied(.appended(length: 1, version: LogIndex(2)), receipt), .unimplemented, 11, false),
    ]
    for (reply, code, reason, notStarted) in replies {
      let failure = try Protocol1Failure(encoded(reply))
      #expect(failure.code == code && failure.reason == reason && failure.notStarted == notStarted)
    }
  }

  @Test func resultsLoseTheirNewFields() {
    func result(_ result: CommandResult) -> String {
      let bytes = encoded(.applied(result, receipt))
      return bytes[30..<bytes.count].hexadecimal
    }
    let keyspace = KeyspaceDescriptor(id: KeyspaceID(2), name: "a", mode: .ap)
    #expect(result(.sessionExpired(renewAt: 5)) == "08")
    #expect(result(.keyspace(keyspace)) == "0c0000000200016102")
    #expect(result(.keyspaceExists(keyspace)) == "0d0000000200016102")
  }

  @Test func aNodeWithoutGroupsIsNotReady() {
    let health = HealthReport(
      node: NodeID(1), groupsWithLeader: 0, groups: 0, isShuttingDown: false)
    #expect(encoded(.admin(.health(health))).hexadecimal == "00000700000001000000000000000100")
  }

  @Test mutating func aMovingPartitionListsItsOldAndNewVoters() {
    map.replicaSets[1].voters = [1, 2].map { ReplicaID(node: NodeID($0)) }
    map.replicaSets[1].move = ReplicaMove(
      number: 1, voters: [2, 3].map { ReplicaID(node: NodeID($0), ordinal: 1) }, learners: [])
    let bytes = encoded(.map(ClusterView(map: map, leaders: [NodeID(1), NodeID(3)])))
    var expected = ByteWriter()
    // One partition with three nodes, then two leaders.
    for number: UInt32 in [1, 3, 1, 2, 3, 2, 1, 3] { expected.append(number) }
    #expect(bytes.hexadecimal.hasSuffix(expected.take().hexadecimal))
  }
}
