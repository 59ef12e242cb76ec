import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire
import Testing

/// Calls to ap keyspaces.
@Suite struct QuorumTests {
  private static func cluster(_ conflict: ConflictPolicy = .siblings) -> FakeCluster {
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts", APSettings(conflict: conflict))
    return cluster
  }

  private func put(_ key: String, _ value: String = "v") -> ClientOperation {
    .mutate(key: Bytes(key), .put(value: Bytes(value)))
  }

  private var carts: CallOptions { CallOptions(keyspace: "carts") }

  private func writes(_ cluster: FakeCluster) -> [FakeCluster.Received] {
    cluster.received.filter { $0.command != nil }
  }

  private func replicas(_ key: Bytes, _ cluster: FakeCluster) -> [NodeID] {
    cluster.replicas(of: Int(cluster.group(of: key).rawValue))
  }

  // MARK: Choosing a coordinator

  @Test func theFirstReplicaIsAskedRegardlessOfTheGroupsLeader() throws {
    let cluster = Self.cluster()
    let replicas = replicas("a", cluster)
    cluster.leaders[Int(cluster.group(of: "a").rawValue)] = replicas[2]
    for _ in 0..<3 {
      guard case .stored(let receipt) = cluster.run(put("a"), carts) else {
        Issue.record("\(cluster.completions)")
        return
      }
      #expect(receipt.node == replicas[0])
    }
    #expect(writes(cluster).map(\.node) == Array(repeating: replicas[0], count: 3))
    // Writes to ap keyspaces are not deduplicated, so they use no client session.
    #expect(writes(cluster).allSatisfy { $0.command?.session == SessionStamp.none })
  }

  @Test(arguments: [
    Failure(.unavailable, .noQuorum, notStarted: true, "alone"),
    Failure(.unavailable, .clock, notStarted: true, "quarantined"),
    Failure(.unavailable, .starting, notStarted: true, "starting"),
    Failure(.resourceExhausted, .overloaded, notStarted: true, "full", retryAfter: .seconds(1)),
  ]) func aWriteThatWasNotStartedMovesToTheNextReplicaAtOnce(_ failure: Failure) {
    let cluster = Self.cluster()
    _ = cluster.run(put("warm"), carts)
    cluster.received = []
    let replicas = replicas("a", cluster)
    cluster.quorum.refusals[replicas[0]] = failure
    let before = cluster.now
    guard case .stored(let receipt) = cluster.run(put("a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(receipt.node == replicas[1] && cluster.now == before)
    #expect(writes(cluster).map(\.node) == [replicas[0], replicas[1]])
  }

  @Test func aReplicaThatIsDownIsSkipped() {
    let cluster = Self.cluster()
    let replicas = replicas("a", cluster)
    cluster.kill(replicas[0])
    cluster.kill(replicas[1])
    var options = carts
    options.consistency = .one
    guard case .stored(let receipt) = cluster.run(put("a"), options) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(receipt.node == replicas[2])
    #expect(writes(cluster).map(\.node) == [replicas[2]])
  }

  /// A stopped process still accepts connections, but never responds on them.
  @Test func onlyOneCallWaitsForAReplicaThatHangs() {
    let cluster = Self.cluster()
    let replicas = replicas("a", cluster)
    _ = cluster.run(put("a"), carts)
    cluster.health[replicas[0]] = .mute
    cluster.disconnect(replicas[0])
    var waits = 0
    for _ in 0..<200 {
      let before = cluster.now
      _ = cluster.run(put("a"), carts)
      waits += cluster.now == before ? 0 : 1
      cluster.advance(milliseconds: 50)
    }
    // Only the first call waits for the timeout.
    #expect(waits == 1)
    cluster.health[replicas[0]] = .up
    cluster.advance(milliseconds: 2_000)
    // It takes at most two calls: one triggers the dial, and the next uses the connection.
    _ = cluster.run(put("a"), carts)
    guard case .stored(let receipt) = cluster.run(put("a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(receipt.node == replicas[0])
  }

  @Test func withoutEnoughReplicasTheCoordinatorsMessageIsReported() {
    let cluster = Self.cluster()
    let sentence = "n2 and n3 are missing: nothing was done"
    for node in 1...3 {
      cluster.quorum.refusals[NodeID(UInt32(node))] = Failure(
        .unavailable, .noQuorum, notStarted: true, sentence)
    }
    guard case .rejected(let failure) = cluster.run(put("a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(failure.reason == .noQuorum && failure.notStarted && failure.message == sentence)
  }

  // MARK: Outcomes

  /// A second attempt would be a separate write, whatever happened to the first.
  @Test func aWriteWithoutAResponseIsNeverResent() {
    let record = Reply.read(
      .record(nil),
      Receipt(
        served: .stale, node: NodeID(1), group: GroupID(1), term: Term(1), index: LogIndex(1),
        replicas: 1))
    let endings: [FakeCluster.Scripted] = [
      .silence, .disconnect, .applyThenDisconnect, .raw("no answer"), .reply(record),
      .reply(FakeCluster.failure(.none, code: .deadlineExceeded, notStarted: false)),
      .reply(FakeCluster.failure(.noQuorum, notStarted: false)),
    ]
    for ending in endings {
      let cluster = Self.cluster()
      _ = cluster.run(put("warm"), carts)
      cluster.received = []
      cluster.script = { _, request in
        if case .mutate = request.body { ending } else { nil }
      }
      let id = cluster.call(put("a"), carts)
      cluster.finish(id)
      cluster.advance(milliseconds: 10_000)
      guard case .unknown = cluster.completions[id] else {
        Issue.record("\(ending): \(String(describing: cluster.completions[id]))")
        continue
      }
      #expect(writes(cluster).count == 1, "\(ending)")
      #expect(cluster.core.callsInProgress == 0)
    }
  }

  /// A slow write can succeed until its call's deadline. Meanwhile, other calls avoid the node.
  @Test func aSlowWriteIsAwaitedWhileOtherCallsGoElsewhere() {
    let cluster = Self.cluster()
    _ = cluster.run(put("a"), carts)
    let replicas = replicas("a", cluster)
    cluster.health[replicas[0]] = .silent
    cluster.advance(milliseconds: 1)
    let slow = cluster.call(put("a"), carts)
    cluster.advance(milliseconds: 801)
    guard case .stored(let receipt) = cluster.run(put("a", "other"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(receipt.node == replicas[1])
    cluster.health[replicas[0]] = .up
    cluster.releaseHeld()
    guard case .stored = cluster.completions[slow] else {
      Issue.record("\(cluster.completions)")
      return
    }
  }

  @Test func aReadWithoutAResponseIsRetriedElsewhere() {
    let cluster = Self.cluster()
    _ = cluster.run(put("a"), carts)
    let replicas = replicas("a", cluster)
    cluster.health[replicas[0]] = .silent
    guard case .values(let found, let receipt) = cluster.run(.get(key: "a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(receipt.node == replicas[1] && found.values.map(\.value) == ["v"])
  }

  // MARK: Clocks and contexts

  @Test func requestsCarryTheHighestClockOfAnyResponse() throws {
    let cluster = Self.cluster()
    _ = cluster.run(put("a"), carts)
    #expect(cluster.received.last?.request.apOptions?.clock == nil)
    cluster.quorum.clock = cluster.quorum.clock.adding(milliseconds: 900)
    _ = cluster.run(.get(key: "b"), carts)
    let told = cluster.quorum.clock
    cluster.quorum.clock = .zero
    guard case .stored(let receipt) = cluster.run(put("a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(cluster.received.last?.request.apOptions?.clock == told)
    #expect(receipt.version.time > told)
    // Requests to cp keyspaces do not carry the clock.
    _ = cluster.run(put("a"))
    #expect(cluster.received.last?.request.apOptions == nil)
  }

  @Test func aPutWithTheContextOfAReadSupersedesTheValuesOfThatRead() {
    let cluster = Self.cluster()
    _ = cluster.run(put("a", "one"), carts)
    _ = cluster.run(put("a", "two"), carts)
    guard case .values(let found, _) = cluster.run(.get(key: "a"), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(found.values.map(\.value) == ["one", "two"])
    _ = cluster.run(put("a", "three"), carts)
    var options = carts
    options.context = found.context
    options.timeToLive = .seconds(5)
    _ = cluster.run(put("a", "both"), options)
    let kept = cluster.quorum.values["a"] ?? []
    #expect(kept.map(\.value) == ["three", "both"])
    #expect(kept.map { $0.expiry > .zero } == [false, true])
  }

  // MARK: Several keys

  @Test func multiGetsAndScansCoverAllPartitions() {
    let cluster = Self.cluster()
    let keys = (10..<60).map { Bytes("k\($0)") }
    for key in keys { _ = cluster.run(.mutate(key: key, .put(value: key)), carts) }
    // A deleted key appears in a replica's page, but has no value to return.
    cluster.quorum.values["k30"] = []
    cluster.pageLimit = 2
    guard case .valuesOfKeys(let found, _) = cluster.run(.multiGet(keys: keys), carts),
      case .keyPage(let first) = cluster.run(.scan(ScanQuery(limit: 30)), carts),
      case .keyPage(let second) = cluster.run(
        .scan(ScanQuery(limit: 30, token: first.next)), carts)
    else {
      Issue.record("\(cluster.completions)")
      return
    }
    let expected = keys.filter { $0 != "k30" }
    #expect(found.compactMap { $0.values.first?.value } == expected)
    #expect((first.records + second.records).map(\.key) == expected)
    #expect(first.records.count == 30 && second.next == nil)
    guard case .valuesOfKeys([], []) = cluster.run(.multiGet(keys: []), carts) else {
      Issue.record("\(cluster.completions)")
      return
    }
  }
}
