internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVNodeContract
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Answers `SENTINEL`, and announces a new master to the subscribers of one loop. The master is
/// only a recommendation, because every node serves every command. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
final class Sentinel {
  /// Published messages on this channel are dropped, because they could redirect other clients.
  static let switchChannel: Bytes = "+switch-master"
  /// Clients subscribe to these together. Only `switchChannel` has messages.
  private static let channels: Set<Bytes> = [
    switchChannel, "+slave-reconf-done", "+replica-reconf-done", "+sdown", "-sdown", "+slave",
    "+sentinel", "+reboot",
  ]
  private static let queries = [
    "masters", "master", "get-master-addr-by-name", "replicas", "slaves", "sentinels",
  ]
  private static let valkeyNames = [
    "primaries": "masters", "primary": "master",
    "get-primary-addr-by-name": "get-master-addr-by-name",
  ]
  private static var checkInterval: TimeAmount { .milliseconds(100) }

  private let name: String
  private let frontEnd: FrontEnd
  private let loop: EventLoop
  private let masters: Locked<HeldMasters>
  private var subscribers: [UInt64: RedisSession] = [:]
  /// The serving nodes that were chosen while there were subscribers. Another node may have sent a
  /// subscriber there, so the failure of each one is announced.
  private var choices: [RedisAddress] = []
  /// Runs while there are subscribers.
  private var timer: LoopTimer?

  init(name: String, frontEnd: FrontEnd, loop: EventLoop, masters: Locked<HeldMasters>) {
    self.masters = masters
    self.name = name
    self.frontEnd = frontEnd
    self.loop = loop
  }

  private var nodes: RedisNodes? { frontEnd.localNode.redisNodes() }

  private func master(for session: RedisSession, among nodes: RedisNodes) -> RedisNodes.Node {
    let host: String = session.client.host
    return masters.withLock { $0.master(for: host, among: nodes) }
  }

  // MARK: Queries

  /// Returns `nil` if the client must ask another node.
  func reply(to command: Subcommand, from session: RedisSession) throws(CommandError) -> RESPValue?
  {
    let query = Self.valkeyNames[command.name] ?? command.name
    guard Self.queries.contains(query) else {
      return try command.help(
        (Self.queries + Self.valkeyNames.keys.sorted()).map { $0.uppercased() })
    }
    try command.require(query == "masters" ? 0...0 : 1...1)
    guard command.operands.allSatisfy({ $0 == Bytes(name) }) else {
      if query == "get-master-addr-by-name" { return .nullArray }
      throw CommandError("ERR No such master with that name")
    }
    guard let nodes else { return nil }
    let chosen: RedisNodes.Node = master(for: session, among: nodes)
    let address = Self.resolve(chosen.address, for: session)
    if query.contains("master") { session.client.knownMaster = chosen.address }
    switch query {
    case "get-master-addr-by-name": return .array([.text(address.host), .text("\(address.port)")])
    case "masters": return .array([describe(master: .init(chosen.id, at: address), nodes)])
    case "master": return describe(master: .init(chosen.id, at: address), nodes)
    case "sentinels":
      return .array(
        nodes.peers.map {
          Self.describe($0, flags: $0.isConnected ? "sentinel" : "s_down,sentinel,disconnected")
        })
    // Clients reject a listed replica whose role is `master`.
    default: return .array([])
    }
  }

  /// A node that does not know its own host reports the one that the client has connected to.
  private static func resolve(_ address: RedisAddress, for session: RedisSession) -> RedisAddress {
    var address = address
    if address.host.isEmpty { address.host = session.localAddress?.host ?? "" }
    return address
  }

  private func describe(master: RedisNodes.Node, _ nodes: RedisNodes) -> RESPValue {
    let details = [
      ("role-reported", "master"), ("num-slaves", "0"),
      ("num-other-sentinels", "\(nodes.peers.count)"),
    ]
    return Self.describe(master, named: name, flags: "master", details)
  }

  /// Predis reads the first five fields by their positions.
  private static func describe(
    _ node: RedisNodes.Node, named name: String? = nil, flags: String,
    _ details: [(String, String)] = []
  ) -> RESPValue {
    let digits = String(node.id.rawValue)
    let id = String(repeating: "0", count: 40 - digits.count) + digits
    let fields = [
      ("name", name ?? id), ("ip", node.address.host), ("port", "\(node.address.port)"),
      ("runid", id), ("flags", flags),
    ]
    return .map((fields + details).map { (.text($0), .text($1)) })
  }

  // MARK: Announcements

  /// Whether `SUBSCRIBE` with these channels needs no published messages.
  static func serves(_ names: ArraySlice<Bytes>) -> Bool {
    names.allSatisfy(channels.contains) && names.contains(switchChannel)
  }

  /// Announces new masters to the session for as long as one of its subscriptions matches.
  func add(_ session: RedisSession) {
    let client: ClientState = session.client
    guard subscribers.updateValue(session, forKey: client.id) == nil else { return }
    // A client must also learn of a change between its query and its subscription.
    let host: String = client.host
    let known: RedisAddress? = client.knownMaster
    masters.withLock { $0.addSubscriber(on: host, known: known) }
    client.knownMaster = known ?? nodes.map { master(for: session, among: $0).address }
    guard timer == nil else { return }
    timer = LoopTimer(loop: loop) { [weak self] in self?.announce() }
    timer?.start(after: Self.checkInterval, every: Self.checkInterval)
  }

  func remove(_ session: RedisSession) {
    guard subscribers.removeValue(forKey: session.client.id) != nil else { return }
    let host: String = session.client.host
    masters.withLock { $0.removeSubscriber(on: host) }
    guard subscribers.isEmpty else { return }
    timer.take()?.close()
    choices = []
  }

  private func announce() {
    for session in subscribers.values where !session.subscriber.followsMaster { remove(session) }
    guard frontEnd.isReady, let nodes else { return }
    let failed: RedisAddress? = choices.first { nodes.serving(at: $0) == nil }
    choices.removeAll { $0 == failed || $0 == nodes.chosen.address }
    choices.append(nodes.chosen.address)
    for session in subscribers.values {
      let client: ClientState = session.client
      let new: RedisAddress = master(for: session, among: nodes).address
      let known: RedisAddress? = client.knownMaster
      guard let old = known.flatMap(nodes.serving) == nil ? known ?? new : failed else { continue }
      client.knownMaster = new
      guard (try? client.currentUser()) != nil else {
        session.abort()
        continue
      }
      let addresses = [old, new].map { Self.resolve($0, for: session) }
      let text = addresses.reduce(name) { "\($0) \($1.host) \($1.port)" }
      let message: [RESPValue] = [.bulk(Self.switchChannel), .text(text)]
      let subscriber: Subscriber = session.subscriber
      if subscriber.namesSwitchChannel { session.send(.push([.text("message")] + message)) }
      for pattern in subscriber.switchPatterns.sorted() {
        session.send(.push([.text("pmessage"), .bulk(pattern)] + message))
      }
    }
  }
}
