import KVBase
import KVCommand
import KVMetrics
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVDriver
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The routing of transactions and pinned keyspaces, also for clients of earlier releases.
@Suite struct PinnedKeyspaceTests {
  private let cluster: TestCluster
  private let pinned = KeyspaceID(2)
  /// Keys that hash to different partitions.
  private let keys: [Bytes] = ["a", "b", "c", "d", "e", "f"]

  init() throws {
    cluster = try TestCluster(nodes: 1)
    try cluster.run(milliseconds: 1500)
    _ = try roundTrip(cluster.mutation(.meta(.createPinnedKeyspace(name: "locks"))))
    try #require(Set(keys.map(cluster.group)).count > 2)
  }

  private func roundTrip(_ request: Request) throws -> Reply? {
    try cluster.roundTrip(0, request, timeout: 100)
  }

  private func saga(_ keyspace: KeyspaceID, _ keys: [Bytes], last: SagaOperation? = nil) -> Request
  {
    var steps = keys.map { SagaOperation(keyspace, $0, .add(delta: 1), role: .compensatable) }
    if let last { steps.append(last) }
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: steps))
    return cluster.mutation(.mutate(keyspace: .sagas, key: "s", .put(value: start.encoded)))
  }

  private func recordsByGroup() throws -> [Int?] {
    let scan = ScanCommand(
      keyspace: pinned, from: "", to: nil, descending: false, keysOnly: true, limit: 99)
    return try (1...4).map {
      try roundTrip(Request(.read(.scan(scan)), group: GroupID($0)))?.recordCount
    }
  }

  private func askAsProtocol7(_ request: Request) throws -> Reply? {
    cluster.nextStream += 1
    let connection = ConnectionID(UInt64(cluster.nextStream) + 500)
    let stream = cluster.nextStream
    cluster.nextStream += 1
    var hello = Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "0.1.0")
    hello.highestVersion = 7
    try cluster.nodes[0].feed(.accepted(connection, from: "test"), cluster.now)
    for (type, encode) in [(FrameType.hello, hello.encode), (.request, request.encode)] {
      var writer = ByteWriter()
      encode(&writer)
      let frame = Frame(type: type, stream: type == .hello ? 0 : stream, payload: writer.take())
      try cluster.nodes[0].feed(.frame(connection, frame), cluster.now)
    }
    try cluster.run(milliseconds: 20)
    return cluster.nodes[0].replies.last { $0.stream == stream }?.reply
  }

  @Test func everyRequestReachesThePinnedPartition() throws {
    for key in keys {
      _ = try roundTrip(cluster.mutation(.mutate(keyspace: pinned, key: key, .put(value: "1"))))
      #expect(try roundTrip(Request(.read(.get(keyspace: pinned, key: key))))?.recordCount == 1)
    }
    #expect(
      try roundTrip(Request(.read(.multiGet(keyspace: pinned, keys: keys))))?.recordCount == 6)
    #expect(try recordsByGroup() == [6, 0, 0, 0])
    let deleted = try roundTrip(
      cluster.write(.deleteRange(KeyRange(from: "", to: nil)), in: pinned))
    #expect(deleted?.transactionResult?.results == [.count(6)])
    _ = try roundTrip(saga(pinned, keys))
    try cluster.run(milliseconds: 300)
    #expect(try recordsByGroup() == [6, 0, 0, 0])
  }

  @Test func aHistoryStartsBeforeTheFirstWriteAndRefusesSagas() throws {
    let history = KeyspaceID(3)
    _ = try roundTrip(
      cluster.mutation(.meta(.createHistoryKeyspace(name: "h", retentionSeconds: 0))))
    _ = try roundTrip(cluster.mutation(.mutate(keyspace: history, key: "a", .put(value: "1"))))
    #expect(
      try roundTrip(cluster.mutation(.history(history, .compact(2))))?.commandResult
        == .history(HistoryReply(.done, keyspace: history, revision: 2, floor: 2)))
    for request in [saga(history, ["a"]), Request(.read(.history(pinned, .head)))] {
      #expect(try roundTrip(request)?.refusal?.reason == .wrongMode)
    }
  }

  @Test func aSagaEndsAlthoughItsPinnedKeyspaceIsDropped() throws {
    var refused = SagaOperation(pinned, "z", .delete(condition: .ifPresent), role: .pivot)
    refused.retries = 1
    refused.retryMilliseconds = 200
    _ = try roundTrip(saga(pinned, keys, last: refused))
    _ = try roundTrip(cluster.mutation(.meta(.dropKeyspace(name: "locks"))))
    try cluster.run(milliseconds: 4000)
    let reply = try roundTrip(Request(.read(.get(keyspace: .sagas, key: "s"))))
    guard case .read(.record(let record?), _)? = reply else { throw WireError.invalid("no saga") }
    let ended = try SagaRecord(decoding: record.value)
    #expect(ended.outcome == .compensated && ended.cause == .refused(step: 6, .keyspaceDropped))
  }

  @Test func invalidTransactionsAreRefusedBeforeTheyAreProposed() throws {
    _ = try roundTrip(cluster.mutation(.meta(.createKeyspace(name: "carts", mode: .ap))))
    let spread = Transaction(then: keys.map { .readLease(LeaseID(anchor: $0, number: 1)) })
    let plan = TransactionPlan(Transaction(then: [.get("a")]), partitions: 4) { _ in nil }
    let run = RunID(coordinator: PartitionID(0), number: LogIndex(1))
    var stale = cluster.write(.get("a"))
    var one = cluster.read(.get("a"))
    stale.consistency = .stale
    one.consistency = .one
    let cases: [(Request, String)] = [
      (cluster.mutation(.transaction(spread)), "uses a lease must be in one partition"),
      (Request(.read(.transaction(spread))), "uses a lease must be in one partition"),
      (cluster.mutation(.begin(plan)), "internal use"),
      (cluster.mutation(.twoPhase(.init(run, in: .default, .finish(nil)))), "internal use"),
      (cluster.write(in: pinned), "needs a comparison or an operation"),
      (cluster.write(.get("a"), in: KeyspaceID(3)), "need a cp keyspace"),
      (cluster.read(.get("a"), in: KeyspaceID(3)), "need a cp keyspace"),
      (stale, "stale"), (one, "one"), (cluster.mutation(.expireDue), "internal use"),
      (Request(.read(.get(keyspace: .leases, key: "a"))), "no keyspace has ID"),
    ]
    for (request, message) in cases {
      let failure = try roundTrip(request)?.refusal
      #expect(
        failure?.notStarted == true && failure?.message.contains(message) == true, "\(message)")
    }
    for level in [Consistency.linearizable, .quorum, .session, .stale] {
      one.consistency = level
      #expect(try roundTrip(one)?.transactionResult?.results == [.record(nil)])
    }
  }

  @Test func nothingNewIsProposedAtTheFirstVersion() throws {
    let held = try TestCluster(nodes: 1, partitions: 1) { $0.holdsUpgrade = true }
    try held.run(milliseconds: 1500)
    for request in [
      held.write(.deleteRange(KeyRange(key: "k"))), held.read(.get("k")),
      held.mutation(.meta(.createPinnedKeyspace(name: "locks"))),
    ] {
      let refusal = try held.roundTrip(0, request)?.refusal
      #expect(refusal?.message == TransactionRefusal.oldVersion.text)
      #expect(refusal?.reason == .mapBehind)
    }
    #expect(try held.nodes[0].commands(of: GroupID(1)).isEmpty)
  }

  @Test func anEarlierClientSeesAPlainKeyspaceAndCannotUseIt() throws {
    let plain = KeyspaceDescriptor(id: pinned, name: "locks", mode: .cp)
    guard case .map(let view)? = try askAsProtocol7(Request(.map)) else {
      throw WireError.invalid("no map")
    }
    #expect(view.map.keyspace(pinned) == plain)
    for request in [
      Request(.read(.get(keyspace: pinned, key: "a"))), saga(pinned, ["a"]),
      cluster.mutation(.mutate(keyspace: pinned, key: "a", .delete())),
    ] {
      #expect(try askAsProtocol7(request)?.refusal?.message.contains("too old") == true)
    }
    #expect(try askAsProtocol7(cluster.get("a"))?.recordCount == 0)
    let create = cluster.mutation(.meta(.createKeyspace(name: "locks", mode: .cp)))
    #expect(try askAsProtocol7(create)?.commandResult == .keyspaceExists(plain))
    let drop = cluster.mutation(.meta(.dropKeyspace(name: "locks")))
    #expect(try askAsProtocol7(drop)?.commandResult == .keyspace(plain))
  }

  @Test func anEarlierClientCanDecodeASagaThatMetALease() throws {
    let granted = try roundTrip(
      cluster.write(.grantLease(anchor: "{l}", milliseconds: 9999, member: "1")))
    let number = try #require(granted?.transactionResult).version.rawValue
    _ = try roundTrip(saga(.default, [LeaseID(anchor: "{l}", number: number).memberKey]))
    try cluster.run(milliseconds: 300)
    let get = Request(.read(.get(keyspace: .sagas, key: "s")))
    let causes = try [roundTrip(get), askAsProtocol7(get)].map { reply -> SagaRecord.Cause? in
      guard case .read(.record(let record?), _)? = reply else { return nil }
      return try SagaRecord(decoding: record.value).cause
    }
    #expect(causes[0] == .refused(step: 0, .sagaRefused(.leased)))
    #expect(causes[1] == .refused(step: 0, .locked(saga: "(a lease)")))
  }

  @Test func aWaitingWatchIsNeitherSlowNorALatency() throws {
    let index = try #require(cluster.nodes[0].report(GroupID(1), cluster.now)).applied
    let watch = WatchRequest(
      keyspace: pinned, range: KeyRange(key: "a"), cursors: [.init(PartitionID(0), after: index)],
      waitMilliseconds: 1000)
    #expect(try cluster.roundTrip(0, Request(.watch(watch)), timeout: 2000) != nil)
    _ = try roundTrip(cluster.read(.get("a")))
    var writer = MetricsWriter()
    cluster.nodes[0].driver.requestMetrics.write(to: &writer)
    let lines = writer.text.split(separator: "\n")
    #expect(lines.contains(#"kv_requests_total{operation="watch",level="none"} 1"#))
    #expect(lines.contains(#"kv_request_duration_seconds_count{operation="watch",level="none"} 0"#))
    #expect(lines.contains(#"kv_requests_total{operation="transaction",level="linearizable"} 1"#))
    #expect(lines.contains("kv_slow_requests_total 0"))
  }
}
