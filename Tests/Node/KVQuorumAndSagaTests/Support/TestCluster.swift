import KVBase
import KVCommand
import KVLog
import KVPlacement
import KVRaft
import KVState
import KVWire

@testable import KVNodeContract
@testable import KVNodeCore

/// The connections between nodes, which deliver frames in order and without delay.
struct TestTransports {
  struct End: Hashable {
    var node: Int
    var connection: ConnectionID
  }

  private(set) var others: [End: End] = [:]
  private var nextAccepted: UInt64 = 1_000

  mutating func open(from dialer: End, to node: Int) -> End {
    nextAccepted += 1
    let acceptor = End(node: node, connection: ConnectionID(nextAccepted))
    others[dialer] = acceptor
    others[acceptor] = dialer
    return acceptor
  }

  mutating func close(_ end: End) -> End? {
    guard let other = others.removeValue(forKey: end) else { return nil }
    others[other] = nil
    return other
  }

  func ends(of node: Int) -> [End] {
    others.keys.filter { $0.node == node }.sorted { $0.connection < $1.connection }
  }
}

/// Whole nodes in memory. The test advances the clock, and the network is perfect unless the test
/// injects a fault.
final class TestCluster {
  var nodes: [TestNode]
  var isDown: [Bool]
  private(set) var transports = TestTransports()
  var milliseconds: UInt64 = 1_000
  /// Changing it steps the wall clocks of all nodes.
  var wallOrigin: UInt64 = 1_700_000_000_000
  var nextStream: UInt32 = 1
  /// The size in bytes of the largest frame sent between nodes.
  var largestFrame = 0
  var nextSequence: UInt64 = 1
  let client = ClientID(createdMilliseconds: 1, random: 7)

  var now: Now {
    Now(
      instant: Instant(nanoseconds: milliseconds * 1_000_000),
      wallMilliseconds: wallOrigin + milliseconds)
  }

  static func configuration(
    _ id: UInt32, of count: Int, partitions: Int, directoryID: UInt64? = nil
  ) -> NodeConfiguration {
    var configuration = NodeConfiguration(
      node: NodeID(id),
      members: (1...count).map {
        .init(node: NodeID(UInt32($0)), address: "127.0.0.1:\(7400 + $0)")
      }, directoryID: directoryID ?? UInt64(id) * 1000)
    configuration.partitions = partitions
    return configuration
  }

  init(
    nodes count: Int = 3, partitions: Int = 4, down: Range<Int> = 0..<0,
    recentKeys: Int = ReplicaLimits().recentKeys,
    adjust: (inout NodeConfiguration) -> Void = { _ in }
  ) throws {
    nodes = []
    isDown = (0..<count).map { down.contains($0) }
    for id in 1...count {
      var configuration = Self.configuration(UInt32(id), of: count, partitions: partitions)
      adjust(&configuration)
      nodes.append(
        try TestNode(
          configuration, log: try Self.makeLog(node: UInt32(id)), state: MemoryState(),
          recentKeys: recentKeys, now: now))
    }
    try run(milliseconds: 10)
  }

  static func makeLog(node: UInt32) throws -> MemoryLog {
    try MemoryLog.create(
      node: NodeID(node), options: LogOptions(segmentBytes: 1 << 20, saltSeed: UInt64(node)))
  }

  /// The connections that `setDown` has closed on the other side only. A node that resumes takes
  /// its absence for a pause, so it learns of them through a delayed reset.
  private var resets: [(node: TestNode, connection: ConnectionID, at: UInt64)] = []

  private func deliverResets(to node: TestNode) throws {
    while let at = resets.firstIndex(where: { $0.node === node && $0.at <= milliseconds }) {
      try node.feed(.closed(resets.remove(at: at).connection, isRefused: false), now)
    }
  }

  func setDown(_ at: Int) throws {
    isDown[at] = true
    nodes[at].frames = []
    nodes[at].connections = []
    for end in transports.ends(of: at) {
      guard let other = transports.close(end) else { continue }
      resets.append((nodes[at], end.connection, milliseconds + 2_500))
      try nodes[other.node].feed(.closed(other.connection, isRefused: false), now)
    }
    clientsOf = clientsOf.filter { $0.node != at }
    try deliver()
  }

  func setUp(_ at: Int, _ node: TestNode? = nil) throws {
    if let node { nodes[at] = node }
    isDown[at] = false
    try run(milliseconds: 10)
  }

  /// Returns the configuration for a restart: the flags plus the values saved in the data
  /// directory.
  func flagsAfterRestart(_ at: Int) -> NodeConfiguration {
    var configuration = nodes[at].configuration
    configuration.clusterID = nodes[at].clusterID
    configuration.directoryVersion = max(configuration.directoryVersion, nodes[at].directoryVersion)
    configuration.holdsUpgrade = nodes[at].savedHold ?? configuration.holdsUpgrade
    configuration.recordedDigest = configuration.creationDigest
    return configuration
  }

  /// Stops and restarts a node. With `losingPower`, unsynced data is lost.
  func restart(
    _ at: Int, losingPower: Bool = false, _ adjust: (inout NodeConfiguration) -> Void = { _ in }
  ) throws {
    try setDown(at)
    var configuration = flagsAfterRestart(at)
    adjust(&configuration)
    let node = nodes[at]
    let state = node.machines.store
    try setUp(
      at,
      TestNode(
        configuration, log: losingPower ? node.log.crash() : node.log.restart(),
        state: losingPower ? state.crash(keeping: 0) : state, now: now))
  }

  /// Additional addresses of nodes, mapped to their positions.
  var proxies: [String: Int] = [:]
  /// Every dial that a node has attempted.
  var dialed: [(from: Int, address: String)] = []

  /// Addresses that cannot be dialed, with the reason for the failure.
  var unknownAddresses: [String: String] = [:]

  /// Delivers frames and executes connection actions until the nodes produce no more.
  func deliver() throws {
    var isBusy = true
    while isBusy {
      isBusy = false
      for from in nodes.indices where !isDown[from] {
        let frames = nodes[from].frames
        nodes[from].frames = []
        for (connection, frame) in frames {
          guard let other = transports.others[.init(node: from, connection: connection)] else {
            continue
          }
          isBusy = true
          guard !loses(from, other.node, frame) else { continue }
          largestFrame = max(largestFrame, frame.payload.count)
          try nodes[other.node].feed(.frame(other.connection, frame), now)
        }
        let orders = nodes[from].connections
        nodes[from].connections = []
        for order in orders {
          isBusy = true
          try execute(order, of: from)
        }
      }
      if hasLatency { return }
    }
  }

  /// Makes `deliver` stop after one pass over the nodes, so that a round trip takes a tick.
  var hasLatency = false

  /// Selects the frames that are lost, given their sender and receiver. The connections stay open.
  var loses: (Int, Int, Frame) -> Bool = { _, _, _ in false }

  var cut: Set<[Int]> = []

  /// Closes the connection that `from` has dialed to `to`, and makes its later dials fail.
  func cutDial(_ from: Int, _ to: Int) throws {
    cut.insert([from, to])
    for end in transports.ends(of: from) where end.connection.rawValue >= 1 << 63 {
      guard let other = transports.others[end], other.node == to else { continue }
      _ = transports.close(end)
      try nodes[to].feed(.closed(other.connection, isRefused: false), now)
      try nodes[from].feed(.closed(end.connection, isRefused: false), now)
    }
    try deliver()
  }

  /// The nodes that present a certificate other than their own, by position.
  var certificates: [Int: CertificateSubject] = [:]

  private func channel(to at: Int) -> ChannelSecurity {
    let subject = certificates[at] ?? .node(nodes[at].configuration.node)
    return ChannelSecurity(
      isEncrypted: true, certificate: .init(commonName: subject.commonName, issuedMilliseconds: 0))
  }

  private func execute(_ order: NodeOutputs.ConnectionAction, of from: Int) throws {
    switch order {
    case .open(let connection, let address):
      dialed.append((from, address))
      if let reason = unknownAddresses[address] {
        return try nodes[from].feed(.closed(connection, isRefused: false, because: reason), now)
      }
      let to = proxies[address] ?? nodes.firstIndex { $0.configuration.address == address }
      if let to, cut.contains([from, to]) {
        return try nodes[from].feed(.closed(connection, isRefused: false, because: "cut"), now)
      }
      guard let to, !isDown[to] else {
        return try nodes[from].feed(.closed(connection, isRefused: true), now)
      }
      let acceptor = transports.open(from: .init(node: from, connection: connection), to: to)
      try nodes[to].feed(.accepted(acceptor.connection, from: "n\(from + 1)"), now)
      if [.prefer, .require].contains(nodes[from].configuration.security.mode) {
        nodes[to].step(.secured(acceptor.connection, channel(to: from)), now)
        nodes[from].step(.secured(connection, channel(to: to)), now)
      }
      try nodes[from].feed(.opened(connection), now)
    case .close(let connection), .closeWhenSent(let connection):
      // All frames sent before the close have already been delivered.
      guard let other = transports.close(.init(node: from, connection: connection)) else { return }
      try nodes[other.node].feed(.closed(other.connection, isRefused: false), now)
    }
  }

  func run(milliseconds count: UInt64) throws {
    for _ in 0..<count / 10 {
      milliseconds += 10
      for at in nodes.indices where !isDown[at] {
        try deliverResets(to: nodes[at])
        try nodes[at].feed(
          .tick(
            .init(
              logRetainedBytes: nodes[at].log.retainedBytes,
              logWrittenBytes: UInt64(nodes[at].log.statistics.bytesWritten),
              disk: nodes[at].disk, volumes: nodes[at].volumes,
              isUnderPressure: nodes[at].isUnderPressure)), now)
      }
      try deliver()
    }
  }

  /// Delivers a message in the name of its sender.
  func feed(_ payload: PeerPayload) throws {
    let from = Int(payload.envelope.from.node.rawValue) - 1
    let to = Int(payload.envelope.to.node.rawValue) - 1
    var writer = ByteWriter()
    var envelope: PeerEnvelope?
    payload.encode(after: &envelope, into: &writer)
    try feed(Frame(type: .peer, stream: 0, payload: writer.take()), from: from, to: to)
  }

  func feed(_ frame: Frame, from: Int, to: Int) throws {
    let link = transports.others.first {
      $0.key.node == from && $0.key.connection.rawValue >= 1 << 63 && $0.value.node == to
    }
    guard let link else { throw TestFailure("node \(from + 1) has not dialed node \(to + 1)") }
    try nodes[to].feed(.frame(link.value.connection, frame), now)
  }

  /// The client's connection to a node.
  private static let client = ConnectionID(1)
  private var clientsOf: Set<TestTransports.End> = []

  func greet(_ at: Int, from client: ConnectionID) throws {
    guard clientsOf.insert(.init(node: at, connection: client)).inserted else { return }
    let hello = Hello(
      role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
      isEmptyNode: false, software: "test")
    var writer = ByteWriter()
    hello.encode(into: &writer)
    try nodes[at].feed(.accepted(client, from: "a client"), now)
    try nodes[at].feed(
      .frame(client, Frame(type: .hello, stream: 0, payload: writer.take())), now)
  }

  /// Sends a request frame with an arbitrary payload.
  func send(_ at: Int, stream: UInt32, _ payload: Bytes) throws {
    try greet(at, from: Self.client)
    try nodes[at].feed(
      .frame(Self.client, Frame(type: .request, stream: stream, payload: payload)), now)
  }

  /// Sends the requests of several clients in one turn of the node.
  func send(_ at: Int, _ requests: [(ConnectionID, UInt32, Bytes)]) throws {
    for (client, stream, payload) in requests {
      try greet(at, from: client)
      nodes[at].step(.frame(client, Frame(type: .request, stream: stream, payload: payload)), now)
    }
    try nodes[at].endTurn(now)
  }

  /// Sends a request to a node. Returns the reply, or `nil` after `timeout` milliseconds without
  /// one.
  func roundTrip(_ at: Int, _ request: Request, timeout: UInt64 = 0) throws -> Reply? {
    let stream = nextStream
    nextStream += 1
    var writer = ByteWriter()
    request.encode(into: &writer)
    try send(at, stream: stream, writer.take())
    try deliver()
    for _ in 0...timeout / 10 {
      if let found = nodes[at].replies.first(where: { $0.stream == stream }) { return found.reply }
      try run(milliseconds: 10)
    }
    return nil
  }

  func mutation(_ body: CommandBody, sequence: UInt64? = nil) -> Request {
    let number = sequence ?? nextSequence
    if sequence == nil { nextSequence += 1 }
    var writer = ByteWriter()
    let command = Command(
      session: SessionStamp(client: client, sequence: number, lowestUnacknowledged: 0), body: body)
    command.encode(into: &writer)
    return Request(.mutate(command, encoded: writer.take()))
  }

  func put(_ key: Bytes, _ value: Bytes) -> Request {
    mutation(.mutate(keyspace: .default, key: key, .put(value: value)))
  }

  func get(_ key: Bytes, _ level: Consistency? = nil) -> Request {
    Request(.read(.get(keyspace: .default, key: key)), consistency: level)
  }

  /// The position of the node that leads a key, as node `at` sees it.
  func leader(of key: Bytes, seenBy at: Int = 0) -> Int? { leader(of: group(of: key), seenBy: at) }

  func group(of key: Bytes) -> GroupID {
    GroupID(
      partition: Ring.partition(of: key, partitions: nodes[0].configuration.partitions))
  }

  func leader(of group: GroupID, seenBy at: Int = 0) -> Int? {
    guard let leader = nodes[at].report(group, now)?.leader, leader != NodeID(0) else {
      return nil
    }
    return nodes.firstIndex { $0.configuration.node == leader }
  }
}
