package import KVBase
internal import KVGossip

/// Simulates the failure detector on up to thousands of nodes, with datagram loss and with some
/// nodes that pause repeatedly.
///
/// The run is deterministic for a given seed. Only the `GossipCore`s run, without the rest of a
/// node.
package struct GossipRun {
  package struct Options: Sendable {
    package var nodes = 100
    /// Percentage of datagrams that are lost.
    package var lossPercent: UInt64 = 10
    /// Number of nodes that are starved of CPU time. They run for milliseconds between pauses of up
    /// to several seconds (Lifeguard §V).
    package var slowNodes = 0
    package var usesLifeguard = true
    package var seed: UInt64 = 1

    package init() {}
  }

  private enum Event {
    case tick(Int, life: UInt32)
    case message(to: Int, Bytes, GossipOutputs.Transport)
    case persisted(Int, life: UInt32, UInt64)
    case pause(Int)
    case resume(Int)
  }

  private struct Process {
    var core: GossipCore?
    var life: UInt32 = 0
    var address: String
    var incarnation: UInt64 = 0
    var nextTick = UInt64.max
    var isPaused = false
    var inbox: [(Bytes, GossipOutputs.Transport)] = []
  }

  /// Approximate number of datagrams that a socket buffers for a paused process.
  private static let inboxLimit = 400

  private let options: Options
  /// Nodes with a lower index than this are partitioned from the rest.
  package var cut = 0
  private var random: SeededRandom
  private var queue = EventQueue<Event>()
  private var processes: [Process] = []
  private var outputs = GossipOutputs()
  package private(set) var now: UInt64 = 0
  package private(set) var messages = 0
  package private(set) var bytes = 0
  /// Number of ordered pairs of nodes in which the first considers the second up. Only accurate
  /// before any node has been stopped.
  private var upPairs = 0
  /// For each node, how many other nodes have declared it down. The count is reset when any node
  /// sees it as up again.
  private var downAt: [Int]
  /// Number of times that a node was declared down although it was running and not slow. If several
  /// nodes declare the same node down before any sees it as up again, that counts once.
  package private(set) var falsePositives = 0
  /// The time at which the killed node was first suspected. `firstDown` is when it was first
  /// declared down.
  package private(set) var firstSuspicion: UInt64?
  package private(set) var firstDown: UInt64?

  package init(_ options: Options) {
    self.options = options
    random = SeededRandom(seed: options.seed)
    downAt = [Int](repeating: 0, count: options.nodes)
    processes = (0..<options.nodes).map { Process(address: "n\($0):1") }
    for node in processes.indices { start(node) }
    for node in 0..<options.slowNodes { queue.schedule(.pause(node), at: 1_000_000_000) }
  }

  // MARK: Processes

  private mutating func start(_ node: Int) {
    var settings = GossipSettings()
    settings.usesLifeguard = options.usesLifeguard
    var core = GossipCore(
      node: Self.id(node), directoryID: UInt64(node + 1), address: processes[node].address,
      software: "kvnode", incarnation: processes[node].incarnation, settings: settings,
      random: random.fork())
    core.set(
      clusterID: 1,
      processes.indices.filter { $0 != node }.map {
        GossipMember(node: Self.id($0), directoryID: UInt64($0 + 1), address: "n\($0):1")
      }, now: Instant(nanoseconds: now))
    processes[node].core = core
    processes[node].life += 1
    processes[node].nextTick = .max
    schedule(node)
  }

  private static func id(_ node: Int) -> NodeID { NodeID(UInt32(node + 1)) }
  private static func position(_ node: NodeID) -> Int { Int(node.rawValue) - 1 }

  package mutating func kill(_ node: Int) {
    processes[node].core = nil
    firstSuspicion = nil
    firstDown = nil
  }

  /// Restarts a node at a new address. It keeps only its persisted incarnation number.
  package mutating func restart(_ node: Int, at address: String) {
    processes[node].address = address
    start(node)
  }

  private mutating func schedule(_ node: Int) {
    guard let due = processes[node].core?.nextDeadline.nanoseconds else { return }
    let at = max(now, due)
    guard at < processes[node].nextTick, !processes[node].isPaused else { return }
    processes[node].nextTick = at
    queue.schedule(.tick(node, life: processes[node].life), at: at)
  }

  // MARK: Time

  package mutating func run(seconds: Double) { run(until: now + UInt64(seconds * 1e9)) }

  private mutating func run(until end: UInt64) {
    while let next = queue.nextTime, next <= end, let (time, event) = queue.popFirst() {
      now = time
      execute(event)
    }
    now = end
  }

  /// Runs until `condition` holds, checking every 10 ms. Returns the elapsed milliseconds, or `nil`
  /// if `limit` milliseconds pass first.
  package mutating func milliseconds(
    limit: UInt64 = 60_000, until condition: (borrowing GossipRun) -> Bool
  ) -> UInt64? {
    let began = now
    while now < began + limit * 1_000_000 {
      if condition(self) { return (now - began) / 1_000_000 }
      run(until: now + 10_000_000)
    }
    return nil
  }

  private mutating func execute(_ event: Event) {
    switch event {
    case .tick(let node, let life):
      guard processes[node].life == life, !processes[node].isPaused else { return }
      processes[node].nextTick = .max
      tick(node)
    case .message(let node, let payload, let transport):
      guard processes[node].isPaused else { return receive(node, payload, transport) }
      if processes[node].inbox.count < Self.inboxLimit {
        processes[node].inbox.append((payload, transport))
      }
    case .persisted(let node, let life, let number):
      guard processes[node].life == life else { return }
      processes[node].incarnation = max(processes[node].incarnation, number)
      processes[node].core?.persisted(incarnation: number)
      tick(node)
    case .pause(let node):
      processes[node].isPaused = true
      let length = random.amount(from: .milliseconds(500), to: .seconds(4))
      queue.schedule(.resume(node), at: now + length.nanoseconds)
    case .resume(let node): resume(node)
    }
  }

  /// Resumes a paused node. Timers fire before sockets are read, as in a real event loop.
  private mutating func resume(_ node: Int) {
    processes[node].isPaused = false
    processes[node].nextTick = .max
    tick(node)
    let inbox = processes[node].inbox
    processes[node].inbox = []
    for (payload, transport) in inbox { receive(node, payload, transport) }
    let length = random.amount(from: .milliseconds(4), to: .milliseconds(500))
    queue.schedule(.pause(node), at: now + length.nanoseconds)
  }

  private var time: Now {
    Now(instant: Instant(nanoseconds: now), wallMilliseconds: now / 1_000_000)
  }

  private mutating func tick(_ node: Int) {
    outputs.removeAll()
    let time = time
    processes[node].core?.tick(now: time, into: &outputs)
    finish(node)
  }

  private mutating func receive(
    _ node: Int, _ payload: Bytes, _ transport: GossipOutputs.Transport
  ) {
    outputs.removeAll()
    let time = time
    do {
      try processes[node].core?.receive(payload, by: transport, now: time, into: &outputs)
    } catch {
      preconditionFailure("cannot decode a gossip message of \(payload.count) bytes: \(error)")
    }
    finish(node)
  }

  private mutating func finish(_ node: Int) {
    for message in outputs.messages { send(message, from: node) }
    if let number = outputs.incarnation {
      queue.schedule(
        .persisted(node, life: processes[node].life, number), at: now + 2_000_000)
    }
    for change in outputs.changes { note(change) }
    schedule(node)
  }

  /// Sends a message, unless it would cross the network partition. A datagram that hits packet loss
  /// is gone. On a TCP connection, the message is retransmitted after TCP's minimum timeout.
  private mutating func send(_ message: GossipOutputs.Message, from node: Int) {
    messages += 1
    bytes += message.payload.count
    precondition(
      message.transport == .link || message.payload.count <= Limits.datagramBytes,
      "gossip datagram is too large: \(message.payload.count) bytes")
    let to = Self.position(message.to)
    guard (to < cut) == (node < cut) else { return }
    var delay = random.amount(from: .microseconds(200), to: .milliseconds(2)).nanoseconds
    if random.chance(options.lossPercent, in: 100) {
      guard message.transport == .link else { return }
      delay += 200_000_000
    }
    queue.schedule(
      .message(to: to, message.payload, message.transport), at: now + delay)
  }

  // MARK: Measurements

  private mutating func note(_ change: GossipOutputs.Change) {
    if change.before == .up { upPairs -= 1 }
    if change.liveness == .up { upPairs += 1 }
    let node = Self.position(change.node)
    let isUp = processes[node].core != nil
    switch change.liveness {
    case .suspect:
      if !isUp { firstSuspicion = firstSuspicion ?? now }
    case .down:
      if !isUp { firstDown = firstDown ?? now }
      downAt[node] += 1
      if isUp, node >= options.slowNodes, downAt[node] == 1 { falsePositives += 1 }
    case .up, .unknown, .stopped: downAt[node] = 0
    }
  }

  /// Whether all other running nodes see `node` with the given liveness and, if specified, address.
  package func everyone(has node: Int, _ liveness: Liveness, at address: String? = nil) -> Bool {
    processes.indices.allSatisfy { other in
      guard other != node, let status = processes[other].core?.status(of: Self.id(node)) else {
        return true
      }
      return status.liveness == liveness && (address == nil || status.address == address)
    }
  }

  /// Whether every node considers every other node up. Only meaningful before any node has been
  /// stopped.
  package var allKnowAll: Bool { upPairs == options.nodes * (options.nodes - 1) }

  package mutating func resetTrafficCounters() {
    messages = 0
    bytes = 0
  }
}
