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
    let receipt = try Self.write("a", cluster)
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
    }
    for length in 0..<bytes.count {
      #expect(throws: WireError.self) { try SessionMemory(decoding: bytes[0..<length]) }
    }
    var broken = bytes.array
    broken[20] ^= 1
    #expect(throws: WireError.self) { try SessionMemory(decoding: Bytes(broken)) }
  }
}
