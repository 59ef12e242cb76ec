import GoldenBytes
import KVBase
import KVNodeContract
import KVRedisStore
import Testing

@testable import KVRedis

/// The nodes 1 and 2, with a network that the test controls.
private final class TwoNodes {
  var nodes = [RedisPeers(), RedisPeers()]
  var copies = [PeerCounts(), PeerCounts()]
  var network: [PortMessage] = []

  init() {
    for at in 0...1 { connect(at) }
    deliverAll()
  }

  func connect(_ at: Int) { step(at, .peers([NodeID(UInt32(2 - at))])) }

  func step(_ at: Int, _ event: PortEvent?) {
    for (to, message) in nodes[at].step(event, &copies[at]) {
      let payload = message.encoded
      #expect(payload.count <= PortMessage.payloadBytes)
      network.append(PortMessage(from: NodeID(UInt32(at + 1)), to: to, .subscriptions, payload))
    }
  }

  func deliver(_ message: PortMessage) { step(Int(message.to.rawValue) - 1, .message(message)) }
  func deliverAll() { while !network.isEmpty { deliver(network.removeFirst()) } }

  func tick() {
    for at in 0...1 { step(at, .tick) }
    deliverAll()
  }

  func count(_ name: String, _ kind: CountKey.Kind = .channel, on at: Int = 0, by sign: Int = 1) {
    nodes[at].count(
      CountKey(kind: kind, keyspace: "k", user: "u\(at)", name: Bytes(name)), by: sign)
    step(at, nil)
  }

  func receivers(_ name: String) -> [Int] {
    nodes.map { $0.receivers(of: Bytes(name), keyspace: "k", policy: nil) }
  }

  var isAcknowledged: Bool { nodes[0].own.withLock { $0.isAcknowledged($0.lastChange) } }
}

struct RedisPeersTests {
  private let pair = TwoNodes()

  @Test func bothNodesCountAllSubscriptionsOfAKeyspace() {
    pair.count("news")
    pair.count("news", on: 1)
    pair.count("n*", .pattern)
    pair.deliverAll()
    for _ in 0..<10 { pair.tick() }
    #expect(pair.receivers("news") == [3, 3])
    #expect(pair.nodes[1].receivers(of: "news", keyspace: "other", policy: nil) == 0)
    #expect(pair.nodes[1].receivers(of: "news", keyspace: "k-15", policy: nil) == 3)
    let fields = pair.nodes[1].subscriptions.withLock { $0.statistics }
    #expect(fields == ["pubsub_channels:1", "pubsub_patterns:1"])
  }

  @Test func aChangeIsAcknowledgedOnlyWithItsLastPart() {
    let names = (0..<60).map { String(repeating: "c", count: 4000) + "\($0)" }
    for name in names { pair.count(name) }
    #expect(pair.network.count == 1)
    while !pair.isAcknowledged { pair.deliver(pair.network.removeFirst()) }
    #expect(names.allSatisfy { pair.receivers($0) == [1, 1] })
  }

  @Test func aLaggingNodeIsNotAwaitedUntilItHasCaughtUp() {
    pair.count("a")
    pair.nodes[0].own.withLock { $0.stopWaiting(for: $0.lastChange) }
    pair.count("b")
    #expect(pair.isAcknowledged)
    pair.deliverAll()
    pair.count("c")
    #expect(!pair.isAcknowledged)
  }

  @Test(arguments: [false, true]) func anUnreachableNodeIsNotCounted(isLinkDown: Bool) {
    pair.count("a")
    pair.deliverAll()
    for _ in 0...RedisLimits.silentTicks { pair.step(1, isLinkDown ? .peers([]) : .tick) }
    #expect(pair.receivers("a") == [1, 0])
    pair.connect(1)
    pair.tick()
    #expect(pair.receivers("a") == [1, 1])
  }

  @Test(arguments: 1...20) func countsConvergeAfterLossesReorderingAndRestarts(seed: Int) {
    var random = SeededRandom(seed: UInt64(seed))
    var model = [[0, 0, 0], [0, 0, 0]]
    for _ in 0..<200 {
      let at = Int(random.below(2))
      switch random.below(20) {
      case 0:
        pair.nodes[at] = RedisPeers()
        pair.copies[at] = PeerCounts()
        model[at] = [0, 0, 0]
      case 1: pair.step(at, .peers([]))
      case 2...4: pair.connect(at)
      case 5...6: pair.step(at, .tick)
      case 7...10:
        let name = Int(random.below(3))
        let sign = model[at][name] > random.below(2) ? -1 : 1
        model[at][name] += sign
        pair.count("\(name)", on: at, by: sign)
      case let action where !pair.network.isEmpty:
        let message = pair.network.remove(at: Int(random.below(UInt64(pair.network.count))))
        if action > 12 { pair.deliver(message) }
      default: break
      }
    }
    for at in 0...1 { pair.connect(at) }
    for _ in 0..<RedisLimits.silentTicks + 3 { pair.tick() }
    for name in 0..<3 {
      let sum = model[0][name] + model[1][name]
      #expect(pair.receivers("\(name)") == [sum, sum])
    }
  }

  @Test func sendingACursorNeedsNoMoreStackThanBefore() throws {
    let depths = Locked<Set<UInt>>([])
    let node = RedisPeers()
    node.start { topic, _, _ in
      guard topic == .cursors else { return }
      var local = 0
      let address = unsafe withUnsafePointer(to: &local) { UInt(bitPattern: $0) }
      depths.withLock { _ = $0.insert(address) }
    }
    var writer = ByteWriter()
    for cursor: UInt64 in [9, 8] { writer.append(cursor) }
    writer.append(UInt32(5))
    for text: String in ["u", "k"] { writer.append(short: text) }
    let announcement = writer.take()
    try node.cursors.receive(announcement, from: NodeID(2))
    for _ in 0..<100 { try node.cursors.receive(announcement[0..<8], from: NodeID(2)) }
    #expect(depths.withLock { $0.count } == 1)
  }

  @Test func messagesMatchTheirGoldenBytes() throws {
    let position = CountMessage.Position(stream: 7, sequence: 2)
    let key = CountKey(kind: .pattern, keyspace: "k", user: "u", name: "*")
    let messages: [CountMessage] = [
      .restart, .acknowledgement(position), .update(position, [key: 3]),
    ]
    for message in messages {
      let bytes = message.encoded
      #expect(try CountMessage(decoding: bytes) == message)
      #expect(throws: WireError.self) { try CountMessage(decoding: bytes[0..<bytes.count - 1]) }
    }
    // A node responds to a query with the announcement that it has received.
    let response = Locked(Bytes())
    let cursors = ScanCursors { payload, _ in response.withLock { $0 = payload } }
    var writer = ByteWriter()
    for cursor: UInt64 in [9, 8] { writer.append(cursor) }
    writer.append(UInt32(5))
    for text: String in ["u", "k"] { writer.append(short: text) }
    let announcement = writer.take()
    try cursors.receive(announcement, from: NodeID(2))
    try cursors.receive(announcement[0..<8], from: NodeID(2))
    let payloads = messages.map(\.encoded) + [response.withLock { $0 }]
    let samples = zip(["restart", "acknowledgement", "update", "cursor"], payloads).map {
      PortMessage(from: NodeID(1), to: NodeID(2), $0 == "cursor" ? .cursors : .subscriptions, $1)
        .encode(into: &writer)
      return (name: $0, bytes: writer.take().hexadecimal)
    }
    #expect(try GoldenBytes.problems("port-messages", version: 4, samples) == [])
  }
}
