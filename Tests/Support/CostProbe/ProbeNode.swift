internal import KVBase
internal import KVDriver
internal import KVLog
internal import KVNodeContract
internal import KVNodeCore
internal import KVRedisCommands
internal import KVRocks
internal import KVState
internal import KVWire

/// A `NodeDriver` with a real state store and a log in memory. Its log writes and background jobs
/// complete in the event loop iteration after the one that started them.
final class ProbeNode: NodeIO {
  typealias Store = RocksStore
  typealias Log = MemoryLog
  typealias Files = DiscardedFiles

  unowned let cluster: ProbeCluster
  let address: String
  private(set) var driver: NodeDriver<ProbeNode>?
  private let log: MemoryLog
  private var logWork: [LogWriter.Work] = []
  private var jobs: [BackgroundJob] = []
  private var channels: [ConnectionID: Channel] = [:]
  /// The values of `channels` in a deterministic order.
  private var opened: [(id: ConnectionID, channel: Channel)] = []
  private var events: [NodeInput] = []

  init(_ configuration: NodeConfiguration, folder: String, in cluster: ProbeCluster) throws {
    self.cluster = cluster
    address = configuration.address
    log = try MemoryLog.create(node: configuration.node)
    let store = try RocksStore(path: "\(folder)/\(configuration.node.rawValue)")
    let stores = NodeStores(
      log: log, machines: StateMachines(store: store), apStates: APStates(store: store))
    driver = NodeDriver(
      configuration: configuration, recovery: try stores.recover(configuration), stores: stores,
      files: DiscardedFiles(), io: self, jobs: RedisJobRunner(),
      random: SeededRandom(seed: UInt64(configuration.node.rawValue)))
    driver?.start()
  }

  /// Accepts a connection, and returns the other side's end of it.
  func accept() -> Channel {
    let (own, other) = Channel.pair()
    let id = ConnectionID(UInt64(opened.count + 1))
    add(own, as: id)
    events.append(.accepted(id, from: "127.0.0.1:1"))
    return other
  }

  private func add(_ channel: Channel, as id: ConnectionID) {
    channels[id] = channel
    opened.append((id, channel))
  }

  /// Runs one event loop iteration.
  func turn(ticks: Bool) throws {
    guard let driver else { return }
    if ticks { driver.tick(NodeGauges()) }
    for event in events { driver.step(event) }
    events.empty()
    try writeLog(driver)
    let due = jobs
    jobs = []
    for job in due {
      job.run()
      driver.complete(job)
    }
    for (id, channel) in opened {
      try channel.receive { frame in
        if frame.type == .peer { cluster.countMessages(in: frame.payload) }
        driver.step(.frame(id, frame))
      }
    }
    driver.endTurn()
    for (_, channel) in opened where channel.flush() { cluster.costs.socketWrites += 1 }
  }

  private func writeLog(_ driver: NodeDriver<ProbeNode>) throws {
    guard !logWork.isEmpty else { return }
    var writer = LogWriter(logWork)
    logWork = []
    while let written = try writer.writeNext(to: log) {
      try log.sync()
      cluster.costs.syncs += 1
      driver.step(written.persisted)
    }
  }

  // MARK: NodeIO

  var now: Now { cluster.now }
  func enqueue(_ work: LogWriter.Work) { logWork.append(work) }
  func submit(_ job: BackgroundJob) { jobs.append(job) }
  func log(_: NodeEvent, at _: Now) {}
  func audit(_: AuditRecord, at _: Now) {}
  func stop(_ reason: StopReason) { fatalError("the node at \(address) has stopped: \(reason)") }
  func hasProgressed(_: ConnectionID) -> Bool { false }
  func send(_: NodeOutputs.Datagram) {}

  func send(_ frame: NodeOutputs.LinkFrame) {
    channels[frame.connection]?.send(frame.type, frame.stream) { $0.append(raw: frame.payload) }
  }

  func send(_ writer: ByteWriter, _ range: Range<Int>, on connection: ConnectionID) -> Bool {
    channels[connection]?.send(.peer, 0) { $0.append(from: writer, range) }
    return false
  }

  func send(_ reply: Reply, to caller: Caller) -> Bool {
    channels[caller.connection]?.send(.response, caller.stream) { reply.encode(into: &$0) }
    return false
  }

  func execute(_ action: NodeOutputs.ConnectionAction) -> Bool {
    guard case .open(let id, let address) = action else {
      fatalError("the node at \(self.address) has closed a connection")
    }
    add(cluster.connect(to: address), as: id)
    events.append(.opened(id))
    return true
  }
}

/// The probe never restarts a node, so it needs none of the data directory's small files.
struct DiscardedFiles: DirectoryFiles {
  func save(_: DirectoryIdentity) {}
  func save(upgradeHold _: Bool) {}
  func save(incarnation _: UInt64) {}
  func save(_: DirectoryLineage) {}
  func save(_: CommitMarks) -> Bool { true }
}
