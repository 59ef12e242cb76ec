import GoldenBytes
import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

/// The bytes of frames, requests and replies, as `Tests/Golden` records them.
@Suite struct WireGoldenBytesTests {
  private static func bytes(_ write: (inout ByteWriter) -> Void) -> Bytes {
    var writer = ByteWriter()
    write(&writer)
    return writer.take()
  }

  private static func expectGolden(
    _ file: String, version: Int = Int(Hello.protocols.lowerBound),
    _ samples: [(name: String, bytes: Bytes)]
  ) throws {
    let problems = try GoldenBytes.problems(
      file, version: version, samples.map { ($0.name, $0.bytes.hexadecimal) })
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  // MARK: Frames

  @Test func everyFrameHasItsGoldenBytes() throws {
    var samples: [(name: String, bytes: Bytes)] = []
    for type in FrameType.allCases {
      // Every frame between nodes has a checksum.
      for flags in type == .peer ? [FrameFlags.checksum] : [.checksum, []] {
        let frame = Frame(type: type, flags: flags, stream: 7, payload: "payload")
        let encoded = Self.bytes { FrameEncoder.append(frame, into: &$0) }
        samples.append(("\(type)\(flags == [] ? "-without-checksum" : "")", encoded))
        #expect(try decodeFrames(encoded.array) == [frame])
      }
    }
    try Self.expectGolden("frames", version: Int(Frame.version), samples)
  }

  @Test func everyBootstrapStateRoundTrips() throws {
    for standing in [Hello.BootstrapState.active, .empty, .initialized] {
      var hello = Hello(
        role: .node, clusterID: 0, creationDigest: 9, node: NodeID(3), directoryID: 10,
        isEmptyNode: false, software: "kvnode 1")
      hello.bootstrapState = standing
      let bytes = Self.bytes { hello.encode(into: &$0) }
      #expect(try Hello(decoding: bytes) == hello)
      var unknown = bytes.array
      // This byte follows the role, versions, features, cluster, digest, node and data directory
      // ID.
      unknown[37] = 3
      #expect(throws: WireError.self) { try Hello(decoding: Bytes(unknown)) }
    }
  }

  @Test func helloAndGoawayHaveTheirGoldenBytes() throws {
    var client = Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "kvctl 1")
    var node = Hello(
      role: .node, clusterID: 0x0102_0304_0506_0708, creationDigest: 9, node: NodeID(3),
      directoryID: 10, isEmptyNode: true, software: "kvnode 1")
    var blank = Hello(
      role: .node, clusterID: 0, creationDigest: 9, node: NodeID(3), directoryID: 10,
      isEmptyNode: true, software: "kvnode 1", address: "127.0.0.1:7403")
    client.highestVersion = 11
    node.highestVersion = 11
    blank.highestVersion = 11
    let goaway = Goaway(.failedPrecondition, "this node belongs to another cluster")
    let samples = [
      ("hello-of-a-client", Self.bytes { client.encode(into: &$0) }),
      ("hello-of-a-node", Self.bytes { node.encode(into: &$0) }),
      ("hello-of-a-blank-node", Self.bytes { blank.encode(into: &$0) }),
      ("goaway", Self.bytes { goaway.encode(into: &$0) }),
    ]
    #expect(try Hello(decoding: samples[0].1) == client)
    #expect(try Hello(decoding: samples[1].1) == node)
    #expect(try Hello(decoding: samples[2].1) == blank)
    #expect(try Goaway(decoding: samples[3].1) == goaway)
    try Self.expectGolden("handshake", samples)
  }

  // MARK: Requests

  private static let ordinaryRequests: [(name: String, request: Request)] = [
    ("get", Request(.read(.get(keyspace: KeyspaceID(1), key: "key")))),
    ("multi-get", Request(.read(.multiGet(keyspace: KeyspaceID(2), keys: ["a", "bc"])))),
    (
      "scan",
      Request(
        .read(
          .scan(
            ScanCommand(
              keyspace: KeyspaceID(1), from: "a", to: "b", descending: true, keysOnly: true,
              limit: 100))), group: GroupID(5))
    ),
    ("scan-of-several-partitions", Request(.read(.scan(sharedScan)), group: GroupID(5))),
    (
      "scan-of-all",
      Request(
        .read(
          .scan(
            ScanCommand(
              keyspace: KeyspaceID(1), from: Bytes(), to: nil, descending: false, keysOnly: false,
              limit: 1))), group: GroupID(5))
    ),
    ("mutate", Request(.mutate(put, encoded: bytes { put.encode(into: &$0) }))),
    ("map", Request(.map)), ("status", Request(.status)), ("health", Request(.health)),
    ("access", Request(.access(.everyone))),
    ("usage-load", Request(.usage(.load))), ("usage-sizes", Request(.usage(.sizes))),
    (
      "task-poll",
      Request(.tasks(TaskPoll(SagaQueue(.task, .default, "q"), count: 2, wait: .seconds(3))))
    ),
    ("compact", Request(.compact(id: 9))), ("upgrade", Request(.upgrade(.hold))),
    (
      "repair",
      Request(
        .repair(RepairCommand(keyspace: KeyspaceID(2), after: "key", isDryRun: true)),
        group: GroupID(5))
    ),
    ("verify", Request(.verify, after: LogIndex(77), group: GroupID(5))),
    ("backup-hold", Request(.backup(BackupRequest(attempt: 9, .hold(GroupID(5)))))),
    ("backup-release", Request(.backup(BackupRequest(attempt: 9, .release(GroupID(5)))))),
    ("backup-open", Request(.backup(BackupRequest(attempt: 9, .open)))),
    ("backup-renew", Request(.backup(BackupRequest(attempt: 9, .renew)))),
    ("backup-close", Request(.backup(BackupRequest(attempt: 9, .close)))),
    (
      "backup-read",
      Request(
        .backup(BackupRequest(attempt: 9, .read(GroupID(5), .ap, from: KeyName(.default, "k")))))
    ),
    (
      "get-with-all-metadata",
      Request(
        .read(.get(keyspace: KeyspaceID(1), key: "key")), deadline: .milliseconds(1500),
        consistency: .session, epoch: Epoch(4), after: LogIndex(77), maximumAge: .seconds(2),
        group: GroupID(3))
    ),
    (
      "put-with-quorum-terms",
      Request(
        .mutate(put, encoded: bytes { put.encode(into: &$0) }), consistency: .one,
        apOptions: APRequestOptions(
          context: "context", timeToLive: .seconds(60), clock: version.time, seen: version))
    ),
    ("get-with-traceparent", traced),
    (
      "create-an-ap-keyspace",
      Request(.mutate(create, encoded: bytes { create.encode(into: &$0) }))
    ),
  ]

  private static var traced: Request {
    var request = Request(.read(.get(keyspace: KeyspaceID(1), key: "key")))
    request.traceparent = TraceParent("00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01")
    return request
  }

  private static let version = Version(
    time: HybridTime(0x0123_4567_89AB_0001), replica: ReplicaID(node: NodeID(2)))
  private static let create = Command(
    session: put.session,
    body: .meta(
      .createKeyspace(
        name: "carts", mode: .ap, quorum: APSettings(conflict: .siblings, level: .one))))

  private static let put = Command(
    session: SessionStamp(
      client: ClientID(createdMilliseconds: 1_700_000_000_000, random: 5), sequence: 8,
      lowestUnacknowledged: 6),
    body: .mutate(keyspace: KeyspaceID(1), key: "key", .put(value: "value", condition: .always)))

  @Test func everyRequestHasItsGoldenBytes() throws {
    let samples = Self.requests.map { sample in
      (name: sample.name, bytes: Self.bytes { sample.request.encode(into: &$0) })
    }
    try Self.expectGolden("requests", samples)
    for (_, encoded) in samples {
      let decoded = try Request(decoding: encoded)
      #expect(Self.bytes { decoded.encode(into: &$0) } == encoded)
    }
    #expect(Set(Self.requests.map(\.request.method)) == Set(Method.allCases))
  }

  static var requests: [(name: String, request: Request)] {
    ordinaryRequests + RestoreSamples.requests + TransactionSamples.requests
  }

  /// A level's raw value is sent on the wire.
  @Test func levelsKeepTheirNumbers() {
    #expect(Consistency.allCases.map(\.rawValue) == [1, 2, 3, 4, 5, 6])
    #expect(Receipt.Served.allCases.map(\.rawValue) == [1, 2, 3, 4, 5])
    #expect(StatusCode.allCases.map(\.rawValue) == [UInt8](0...16))
    #expect(Reason.allCases.map(\.rawValue) == [UInt8](0...19))
  }

  // MARK: Replies

  private static let receipt = Receipt(
    served: .readIndex, node: NodeID(2), group: GroupID(5), term: Term(3), index: LogIndex(40),
    replicas: 2)
  private static let record = Record(version: LogIndex(31), value: "value")

  private static let quorumReceipt = APReceipt(
    level: .quorum, node: NodeID(2), partition: PartitionID(4), version: version,
    clock: version.time.next, responders: [NodeID(2), NodeID(3)], repaired: [NodeID(3)],
    isSynced: false)
  private static let found = FoundValues(
    values: [
      VersionedValue(version, "value", expiry: version.time.adding(milliseconds: 5)),
      VersionedValue(Version(time: version.time, replica: ReplicaID(node: NodeID(3))), "other"),
    ], context: "context")
  private static let absent = FoundValues(values: [], context: "context")

  private static var step: RepairStep {
    var step = RepairStep(next: "next")
    step.compared = 1000
    step.differing = 3
    step.repaired = 2
    step.bytes = 4096
    step.clock = version.time
    step.replicas = [NodeID(1), NodeID(2)]
    step.absent = [NodeID(3)]
    step.add(
      UndecidedRecord(
        FoundKey(key: "key", found: found), holders: [NodeID(1)], others: [NodeID(2)]))
    return step
  }

  private static var sharedScan: ScanCommand {
    var scan = ScanCommand(
      keyspace: KeyspaceID(1), from: "a", to: nil, descending: false, keysOnly: false, limit: 6)
    scan.otherPartitions = [PartitionID(7), PartitionID(300)]
    return scan
  }

  @Test(arguments: [0, 50], [0, 32])
  func aMergedPageHasRecordsAndPartitions(records: Int, partitions: Int) {
    var scan = Self.sharedScan
    scan.mergedPage = MergedPage(records: records, partitions: partitions)
    let bytes = Self.bytes { Request(.read(.scan(scan))).encode(into: &$0) }
    #expect(bytes[10..<17].array == [15, 0, 4, 0, UInt8(records), 0, UInt8(partitions)])
    #expect(((try? Request(decoding: bytes)) != nil) == (records * partitions > 0))
  }

  @Test func aScanOfOnePartitionKeepsItsMergedPage() throws {
    var scan = Self.sharedScan
    scan.otherPartitions = []
    scan.mergedPage = MergedPage(records: 100, partitions: 32)
    let bytes = Self.bytes { Request(.read(.scan(scan))).encode(into: &$0) }
    guard case .read(let decoded) = try Request(decoding: bytes).body else {
      throw WireError.invalid("scan")
    }
    #expect(decoded == .scan(scan))
  }

  @Test(arguments: [false, true], [false, true])
  func onlyTheKeysOfOnePartitionAreCounted(keysOnly: Bool, isShared: Bool) throws {
    var scan = Self.sharedScan
    scan.keysOnly = keysOnly
    scan.isCounted = true
    if !isShared { scan.otherPartitions = [] }
    let bytes = Self.bytes { Request(.read(.scan(scan))).encode(into: &$0) }
    #expect(bytes[3..<7].array == [18, 0, 1, 1])
    scan.isCounted = keysOnly && !isShared
    guard case .read(let decoded) = try Request(decoding: bytes).body else {
      throw WireError.invalid("scan")
    }
    #expect(decoded == .scan(scan))
  }

  @Test func thePartitionsOfAScanAreAscendingAndBounded() throws {
    for (numbers, isValid) in [
      ([7, 7], false), ([8, 7], false), (Array(0..<256), false),
      (Array(0..<255), true),
    ] {
      var scan = Self.sharedScan
      scan.otherPartitions = numbers.map { PartitionID(UInt16($0)) }
      let bytes = Self.bytes { Request(.read(.scan(scan))).encode(into: &$0) }
      #expect(((try? Request(decoding: bytes)) != nil) == isValid)
    }
    #expect(throws: WireError.self) {
      try Reply(decoding: Self.bytes { Reply.pages([]).encode(into: &$0) })
    }
  }

  private static var usage: UsageReport {
    var report = UsageReport()
    var load = UsageReport.Load(.default, PartitionID(3))
    load.key = "key"
    load.keyHash = 5
    load.reads = 6
    load.writes = 7
    report.windowMilliseconds = 10_000
    report.load = [load]
    report.certificateExpiry = 8
    report.partitions = [PartitionID(3)]
    report.sizes = [.init(.default, keys: 2, bytes: 9)]
    return report
  }

  static let replies: [(name: String, reply: Reply)] = [
    ("stored", .stored(quorumReceipt)), ("values", .values(found, quorumReceipt)),
    ("values-of-keys", .valuesOfKeys([found, absent], quorumReceipt)),
    ("repair", .admin(.repair(step))),
    (
      "upgrade",
      .admin(
        .upgrade(
          UpgradeReport(clusterVersion: 2, appliedVersion: 1, newestVersion: 3, isHeld: true)))
    ),
    (
      "access",
      .admin(
        .access(
          AccessReport(
            epoch: Epoch(4), mode: .require, caller: "alice", table: AccessGoldenBytesTests.table)))
    ),
    ("usage", .admin(.usage(usage))), ("tasks", .admin(.tasks(["a", "bc"]))),
    ("verify-running", .admin(.verify(.running(after: LogIndex(77))))),
    ("verify-done", .admin(.verify(.done(comparison)))),
    ("backup-replicas", .admin(.backup(.replicas(epochs: [Epoch(3), nil])))),
    (
      "backup-page",
      .admin(.backup(.page(state: "state", rows: "rows", next: KeyName(.default, "k"))))
    ),
    (
      "compaction",
      .admin(
        .compaction(
          CompactionReport(id: 9, hasEnded: true, bytesBefore: 3, bytesAfter: 2, problem: "no")))
    ),
    ("key-page", .keyPage([FoundKey(key: "key", found: found)], more: true, quorumReceipt)),
    (
      "keyspace-created",
      .applied(
        .keyspace(
          KeyspaceDescriptor(
            id: KeyspaceID(2), name: "hits", mode: .ap,
            apSettings: APSettings(level: .all, isPeriodic: true))), receipt)
    ),
    (
      "applied",
      .applied(
        .written(version: LogIndex(40)),
        Receipt(
          served: .commit, node: NodeID(2), group: GroupID(5), term: Term(3), index: LogIndex(40),
          replicas: 2, hasSiblings: true))
    ),
    ("record", .read(.record(record), receipt)),
    ("no-record", .read(.record(nil), receipt)),
    ("records", .read(.records([record, nil]), receipt)),
    ("page", .read(.page([ScannedRecord(key: "key", record: record)], more: true), receipt)),
    (
      "pages",
      .pages([
        GroupPage([ScannedRecord(key: "key", record: record)], more: true, receipt),
        GroupPage([], more: false, receipt),
      ])
    ),
    ("keyspace-dropped", .read(.keyspaceDropped, receipt)),
    ("too-large", .read(.tooLarge, receipt)),
    ("map", .map(view)), ("status", .admin(.status(report(.connected)))),
    ("status-of-a-refused-peer", .admin(.status(report(.refused)))),
    (
      "health",
      .admin(
        .health(
          HealthReport(node: NodeID(2), groupsWithLeader: 32, groups: 33, isShuttingDown: false)))
    ),
    (
      "health-of-a-waiting-node",
      .admin(
        .health(
          HealthReport(
            node: NodeID(2), groupsWithLeader: 0, groups: 0, isShuttingDown: false,
            waitsFor: "not met: n1")))
    ),
    (
      "failed",
      .failed(
        Failure(
          .unavailable, .notLeader, notStarted: true, "n3 leads", leader: NodeID(3),
          retryAfter: .milliseconds(25)))
    ),
    (
      "failed-with-a-route",
      .failed(
        Failure(
          .unavailable, .notReplica, notStarted: true, "no replica here", leader: NodeID(3),
          route: GroupRoute(
            group: GroupID(5), epoch: Epoch(6),
            replicas: [
              .init(id: NodeID(3), address: "127.0.0.1:7403"), .init(id: NodeID(4), address: ""),
            ])))
    ),
    (
      "failed-without-advice",
      .failed(Failure(.deadlineExceeded, .leadershipLost, notStarted: false, ""))
    ),
  ]

  private static let comparison = StateComparison(
    group: GroupID(5), index: LogIndex(78),
    replicas: [.init(ReplicaID(node: NodeID(1)), isVoter: true, digest: 0xABCD)])

  private static var view: ClusterView {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    let member = MemberRecord(
      node: NodeID(1), directoryID: 10, address: "127.0.0.1:7401", zone: "a")
    return ClusterView(
      map: ClusterMap(
        forming: 9, members: [member], replicaSets: [set, set, set], defaultMode: .cp),
      leaders: [NodeID(1), NodeID(0), NodeID(1)])
  }

  private static func report(_ link: NodeReport.Peer.Link) -> NodeReport {
    NodeReport(
      node: NodeID(1), directoryID: 10, clusterID: 9, epoch: Epoch(4), version: "1.0",
      uptimeMilliseconds: 5, logBytes: 6, stateBytes: 7, clientConnections: 8,
      groups: [
        NodeReport.Group(
          group: GroupID(1), role: .leader, term: Term(3), leader: NodeID(1), commit: LogIndex(12),
          applied: LogIndex(11), last: LogIndex(13), base: LogIndex(2), digest: 14)
      ],
      peers: [NodeReport.Peer(node: NodeID(2), link: link, sinceMilliseconds: 15)],
      waitsFor: "not met: n2")
  }

  @Test(arguments: [("replies", 12, FieldLayout.extensible), ("replies-11", 11, .fixed)])
  func everyReplyHasItsGoldenBytes(file: String, version: Int, layout: FieldLayout) throws {
    let samples = (Self.replies + TransactionSamples.replies + FullReplies.all).map { sample in
      (name: sample.name, bytes: Self.bytes { sample.reply.encode(into: &$0, layout) })
    }
    try Self.expectGolden(file, version: version, samples)
    for (_, encoded) in samples {
      let decoded = try Reply(decoding: encoded, layout)
      #expect(Self.bytes { decoded.encode(into: &$0, layout) } == encoded)
    }
  }

  /// A kind of reply without a sample would have no golden bytes.
  @Test func everyKindOfReplyHasASample() {
    // An OK reply: status, flags, kind.
    let sampled = Set(
      (Self.replies + TransactionSamples.replies).compactMap { sample -> UInt8? in
        let bytes = Self.bytes { sample.reply.encode(into: &$0) }.array
        return bytes[0] == 0 ? bytes[2] : nil
      } + [CutGoldenTests.reply.array[2]])
    for kind in UInt8.min...UInt8.max {
      var isKnown = true
      do throws(WireError) {
        _ = try Reply(decoding: Bytes([0, 0, kind]))
      } catch {
        isKnown = error != .unknownValue(what: "reply kind", value: UInt64(kind))
      }
      #expect(isKnown == sampled.contains(kind), "kind \(kind)")
    }
  }

  // MARK: The comparison itself

  @Test func aChangeIsDetected() {
    func compare(_ samples: [(name: String, bytes: String)], _ recorded: String) -> [String] {
      GoldenBytes.compare(samples, version: 1, recorded: "version 1\n" + recorded)
    }
    #expect(compare([("a", "00"), ("b", "0102")], "a 00\nb 0102\n").isEmpty)
    #expect(compare([("a", "01")], "a 00\n") == ["a was 00 and is 01"])
    #expect(compare([("a", "01")], "") == ["a has no recorded bytes"])
    #expect(compare([], "a 00\n") == ["a is recorded, and has no sample"])
  }

  @Test func bytesOfAnotherVersionAreDetected() {
    let recorded = "version 1\na 00\n"
    #expect(
      GoldenBytes.compare([("a", "00")], version: 2, recorded: recorded)
        == ["recorded for version 1, and this is 2"])
    #expect(
      GoldenBytes.compare([("a", "00")], version: 1, recorded: "a 00\n")
        == ["recorded for version ?, and this is 1"])
  }

  /// The bytes of a released version never change. Recording different bytes requires a new
  /// version.
  @Test func recordedBytesChangeOnlyWithTheVersion() {
    let recorded = GoldenBytes.text([("a", "00"), ("b", "01")], version: 1)
    func changes(_ samples: [(name: String, bytes: String)], version: Int) -> [String] {
      GoldenBytes.changes(samples, version: version, recorded: recorded)
    }
    #expect(changes([("a", "00"), ("b", "01"), ("c", "02")], version: 1).isEmpty)
    #expect(
      changes([("a", "09"), ("b", "01")], version: 1)
        == ["a was 00 and is 09: raise the version of the format, 1, first"])
    #expect(
      changes([("a", "00")], version: 1)
        == ["b is recorded, and has no sample: raise the version of the format, 1, first"])
    #expect(changes([("a", "09")], version: 2).isEmpty)
    #expect(changes([("a", "00"), ("b", "01")], version: 0).count == 1)
  }
}
