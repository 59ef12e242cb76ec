import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire
import Testing

/// The state that a session token keeps, and the requirements that its reads send.
@Suite struct SessionMemoryTests {
  private static func session(_ memory: SessionMemory, _ keyspace: String) -> CallOptions {
    var options = CallOptions(keyspace: keyspace, consistency: .session)
    options.session = memory
    return options
  }

  private static func write(_ key: Bytes, _ cluster: FakeCluster) throws -> APReceipt {
    let outcome = cluster.run(
      .mutate(key: key, .put(value: "v")), CallOptions(keyspace: "carts"))
    guard case .stored(let receipt) = outcome else {
      throw WireError.invalid("the put was not stored")
    }
    return receipt
  }

  @Test func aReadNamesTheVersionOfItsKeyThatTheSessionSaw() throws {
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts")
    var memory = SessionMemory()
    let a = try Self.write("a", cluster)
    let b = try Self.write("b", cluster)
    memory.add(b, keyspace: "carts", key: "b")
    memory.add(a, keyspace: "carts", key: "a")
    func seen(_ key: Bytes) -> Version? {
      _ = cluster.run(.get(key: key), Self.session(memory, "carts"))
      return cluster.received.last?.request.apOptions?.seen
    }
    #expect(seen("a") == a.version && seen("b") == b.version && seen("c") == nil)
    cluster.received = []
    let outcome = cluster.run(.multiGet(keys: ["c", "b", "a"]), Self.session(memory, "carts"))
    guard case .valuesOfKeys(let found, _) = outcome else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(found.map { $0.values.first?.version } == [nil, b.version, a.version])
    let asked = cluster.received.compactMap { $0.request.apOptions?.seen }.sorted()
    #expect(asked == [a.version, b.version])
  }

  /// A session moves to another process, whose replica has a slow clock. Its writes must still be
  /// later than every version that the session has seen.
  @Test func aSessionCarriesItsClockToAnotherProcess() throws {
    let first = FakeCluster()
    first.addQuorumKeyspace("carts")
    first.quorum.clock = first.quorum.clock.adding(milliseconds: 700)
    let seen = try Self.write("a", first)
    var memory = SessionMemory()
    memory.add(seen, keyspace: "carts", key: "a")
    let second = FakeCluster()
    second.addQuorumKeyspace("carts")
    var options = CallOptions(keyspace: "carts")
    options.session = try SessionMemory(decoding: memory.encoded)
    guard case .stored(let later) = second.run(.mutate(key: "a", .put(value: "w")), options) else {
      Issue.record("\(second.completions)")
      return
    }
    #expect(later.version > seen.version)
  }

  private static func receipt(_ time: UInt64, _ level: Consistency, of key: Bytes) -> APReceipt {
    APReceipt(
      level: level, node: NodeID(1), partition: FakeCluster().group(of: key).partition ?? .init(0),
      version: Version(time: HybridTime(time), replica: ReplicaID(rawValue: 1)),
      clock: HybridTime(time), responders: [NodeID(1)])
  }

  /// The level and the time that a get and a multi-get of the key send.
  private static func terms(of key: Bytes, _ memory: SessionMemory) -> Set<String> {
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts")
    return Set(
      [ClientOperation.get(key: key), .multiGet(keys: [key])].map { read in
        _ = cluster.run(read, session(memory, "carts"))
        let request: Request? = cluster.received.last?.request
        return "\(request?.consistency?.name ?? "") \(request?.apOptions?.seen?.time.rawValue ?? 0)"
      })
  }

  @Test(arguments: [(Consistency.quorum, 0), (.all, 0), (.one, 10), (.session, 10)])
  func aDroppedKeyNamesTheTimeOfAVersionThatAMajorityMayLack(level: Consistency, time: Int) throws {
    var memory = SessionMemory(capacity: 1)
    memory.add(Self.receipt(10, level, of: "a"), keyspace: "carts", key: "a")
    // Reading its own write tells the session nothing new.
    memory.add(Self.receipt(10, .session, of: "a"), keyspace: "carts", key: "a")
    #expect(Self.terms(of: "a", memory) == ["session 10"])
    memory.add(Self.receipt(20, level, of: "b"), keyspace: "carts", key: "b")
    memory = try SessionMemory(decoding: memory.encoded)
    #expect(Self.terms(of: "a", memory) == ["quorum \(time)"])
    #expect(Self.terms(of: "b", memory) == ["session 20"])
  }

  /// The session has dropped the key `a`, and tracks `b`.
  @Test(arguments: [
    ("a", Consistency.quorum, Remedy.useLevelOne), ("a", .one, .useLevelQuorum),
    ("b", .one, .useLevelOne),
  ])
  func aRefusedReadAdvisesNoWeakerLevel(key: String, written: Consistency, remedy: Remedy) {
    var memory = SessionMemory(capacity: 1)
    memory.add(Self.receipt(10, written, of: "a"), keyspace: "carts", key: "a")
    memory.add(Self.receipt(20, written, of: "b"), keyspace: "carts", key: "b")
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts")
    let refusal = Failure(.unavailable, .noQuorum, notStarted: true, "not enough replicas; retry")
    cluster.script = { _, request in
      if case .read = request.body { .reply(.failed(refusal.advising(remedy))) } else { nil }
    }
    let cause: String = "the session no longer tracks this key, so it must read more replicas: "
    for read in [ClientOperation.get(key: Bytes(key)), .multiGet(keys: [Bytes(key)])] {
      guard case .rejected(let failure) = cluster.run(read, Self.session(memory, "carts")) else {
        Issue.record("\(cluster.completions)")
        continue
      }
      #expect(failure.message == (key == "a" ? cause : "") + refusal.message)
      #expect(failure.remedy == nil)
    }
  }

  @Test func aRefusedCPReadDoesNotAdviseLevelStale() {
    let cluster = FakeCluster()
    cluster.script = { _, request in
      guard case .read = request.body else { return nil }
      return .reply(.failed(Failure(.unavailable, .noQuorum, notStarted: true, "no quorum")))
    }
    let outcome: Outcome? = cluster.run(.get(key: "a"), Self.session(SessionMemory(), "default"))
    guard case .rejected(let failure) = outcome else {
      Issue.record("\(cluster.completions)")
      return
    }
    #expect(failure.remedy == nil && !failure.message.contains("stale"), "\(failure)")
  }

  @Test func aReadThatTimesOutNamesTheSessionAndItsReplicas() {
    let cluster = FakeCluster()
    cluster.script = { _, request in
      if case .read = request.body { .silence } else { nil }
    }
    let outcome: Outcome? = cluster.run(.get(key: "a"), Self.session(SessionMemory(), "default"))
    guard case .unknown(let failure) = outcome else {
      Issue.record("\(cluster.completions)")
      return
    }
    let cause: String = "a session read waits until enough replicas have the session's writes: "
    #expect(failure.message.contains(cause), "\(failure)")
    #expect(failure.message.contains("is not responding"), "\(failure)")
  }

  @Test func anOlderReadDoesNotReplaceADroppedVersion() {
    var memory = SessionMemory(capacity: 1)
    memory.add(Self.receipt(10, .quorum, of: "a"), keyspace: "carts", key: "a")
    memory.add(Self.receipt(20, .quorum, of: "b"), keyspace: "carts", key: "b")
    memory.add(Self.receipt(5, .one, of: "a"), keyspace: "carts", key: "a")
    #expect(Self.terms(of: "a", memory) == ["quorum 5"])
  }

  /// Release 0.6.0 has created the token, or has raised its clock from 50 to 70.
  @Test(arguments: [(255, "session 0"), (256, "quorum 70")], [false, true])
  func aFullTokenOfThePreviousReleaseMayHaveDroppedAnyKey(
    token: (keys: Int, terms: String), hasMarks: Bool
  ) throws {
    let (keys, expected) = token
    var earlier = SessionMemory()
    if hasMarks { earlier.add(Self.receipt(50, .quorum, of: "b"), keyspace: "carts", key: "b") }
    let encoded: Bytes = earlier.encoded
    var writer = ByteWriter()
    writer.append(UInt8(1))
    writer.append(UInt64(70))
    writer.append(raw: encoded[9..<encoded.count - (hasMarks ? 36 : 12)])
    writer.append(list: Array(0..<keys)) { number, writer in
      writer.append(UInt64(number))
      Version(time: HybridTime(60), replica: ReplicaID(rawValue: 1)).encode(into: &writer)
    }
    writer.append(writer.checksum(from: 0))
    #expect(Self.terms(of: "a", try SessionMemory(decoding: writer.take())) == [expected])
  }

  @Test func aCPReadNamesTheIndexOfItsGroup() {
    let cluster = FakeCluster()
    var memory = SessionMemory()
    let group = cluster.group(of: "a")
    memory.add(index: LogIndex(7), of: group)
    memory.add(index: LogIndex(5), of: group)
    memory.add(index: LogIndex(9), of: GroupID(0))
    _ = cluster.run(.get(key: "a"), Self.session(memory, "default"))
    #expect(cluster.received.last?.request.after == LogIndex(7))
    let other = (0..<100).map { Bytes("k\($0)") }.first { cluster.group(of: $0) != group }
    _ = cluster.run(.get(key: other ?? "a"), Self.session(memory, "default"))
    #expect(cluster.received.last?.request.after == nil)
  }

  @Test func theMostRecentlyUsedKeysAreKeptAndSurviveEncoding() throws {
    let cluster = FakeCluster()
    cluster.addQuorumKeyspace("carts")
    var memory = SessionMemory()
    var receipt = try Self.write("a", cluster)
    receipt.level = .quorum
    for i in 0..<ClientLimits.sessionKeys {
      memory.add(receipt, keyspace: "carts", key: Bytes("\(i)"))
    }
    memory.add(receipt, keyspace: "carts", key: "0")
    memory.add(receipt, keyspace: "carts", key: "one more")
    memory.add(index: LogIndex(3), of: GroupID(2))
    let bytes = memory.encoded
    #expect(try SessionMemory(decoding: bytes) == memory)
    for key in ["0", "1", "2"] as [Bytes] {
      _ = cluster.run(.get(key: key), Self.session(memory, "carts"))
      let seen = cluster.received.last?.request.apOptions?.seen
      #expect((seen == nil) == (key == "1"), "\(key)")
      #expect(cluster.received.last?.request.consistency == (key == "1" ? .quorum : .session))
    }
    for length in 0..<bytes.count {
      #expect(throws: WireError.self) { try SessionMemory(decoding: bytes[0..<length]) }
    }
    var broken = bytes.array
    broken[20] ^= 1
    #expect(throws: WireError.self) { try SessionMemory(decoding: Bytes(broken)) }
  }
}
