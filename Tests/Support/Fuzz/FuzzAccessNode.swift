import KVBase
import KVCommand
import KVDriver
import KVLog
import KVNodeContract
import KVNodeCore
import KVRedisCommands
import KVSaga
import KVState
import KVWire

extension FuzzTarget {
  /// Requests to the core of a node that requires authentication. The first byte selects the
  /// caller's token, and the rest is the request.
  static let accessNode = FuzzTarget(name: "access node", seeds: nodeSeeds) { bytes in
    guard !bytes.isEmpty else { return false }
    let user = SecureNode.callers[Int(bytes[0]) % SecureNode.callers.count]
    let payload = bytes[1..<bytes.count]
    var (core, now) = SecureNode.prototype
    var outputs = NodeOutputs()
    let connection = ConnectionID(1)
    let hello = encoded(clientHello(token: Bytes(user))) { $0.encode(into: &$1) }
    let inputs: [NodeInput] = [
      .accepted(connection, from: "fuzz"), .secured(connection, ChannelSecurity(isEncrypted: true)),
      .frame(connection, Frame(type: .hello, stream: 0, payload: Bytes(hello))),
      .frame(connection, Frame(type: .request, stream: 1, payload: payload)),
    ]
    for input in inputs { core.step(input, now: now, into: &outputs) }
    core.finishTurn(now: now, into: &outputs)
    let hasFailed = outputs.replies.contains { if case .failed = $0.1 { true } else { false } }
    let isServed =
      !outputs.persists.isEmpty || !outputs.reads.isEmpty || !outputs.replies.isEmpty && !hasFailed
    guard isServed else { return false }
    require(
      (try? Request(decoding: payload)).map { mayServe($0, user) } == true,
      "access node: served \(payload.hexadecimal) for \(user)")
    return true
  }

  /// A necessary condition for serving a request, which is independent of the node's rules.
  private static func mayServe(_ request: Request, _ user: String) -> Bool {
    func isGranted(_ keyspace: KeyspaceID, _ key: Bytes) -> Bool {
      keyspace == .default && key.hasPrefix("k")
    }
    func isGranted(_ keyspace: KeyspaceID, range: KeyRange) -> Bool {
      isGranted(keyspace, range.from) && (range.to ?? "m") <= "l"
    }
    func isWithinGrant(_ transaction: Transaction) -> Bool {
      let (keys, ranges) = transaction.footprint
      return keys.allSatisfy { isGranted(transaction.keyspace, $0) }
        && ranges.allSatisfy { isGranted(transaction.keyspace, range: $0) }
    }
    func mayRead(_ read: ReadCommand) -> Bool {
      // A saga's record must be read before its keys can be checked.
      if read.keyspace == .sagas, case .get = read { return true }
      if read.keyspace == .sagas, case .multiGet = read { return true }
      switch read {
      case .pending(let read): return mayRead(read)
      case .get(let keyspace, let key): return user == "reader" && isGranted(keyspace, key)
      case .multiGet(let keyspace, let keys):
        return keys.allSatisfy { user == "reader" && isGranted(keyspace, $0) }
      case .scan(let scan):
        return user == "reader" && isGranted(scan.keyspace, scan.from) && (scan.to ?? "m") <= "l"
      case .transaction(let transaction): return user == "reader" && isWithinGrant(transaction)
      // The only keyspace with grants has no history.
      case .history: return false
      }
    }
    switch (user, request.body) {
    case ("unknown", _): return false
    case ("root", _), (_, .map), (_, .admin(.access(.caller))), (_, .admin(.usage)): return true
    case (_, .read(let read)): return mayRead(read)
    // The executor checks each key.
    case ("reader", .redis(let call)), ("writer", .redis(let call)):
      return call.keyspace == .default
    case ("reader", .watch(let watch)): return isGranted(watch.keyspace, range: watch.range)
    case (_, .mutate(let command, _)):
      if case .transaction(let transaction) = command.body {
        let operations = transaction.then + transaction.otherwise
        let reads = !transaction.comparisons.isEmpty || operations.contains(where: \.isRead)
        return isWithinGrant(transaction)
          && (user == "reader" ? transaction.isReadOnly : user == "writer" && !reads)
      }
      guard case .mutate(let keyspace, let key, let mutation) = command.body else {
        return command.body == .endSession
      }
      return user == "writer" && isGranted(keyspace, key) && !mutation.needsConsensus
    default: return false
    }
  }

  @Sendable private static func nodeSeeds() -> [[UInt8]] {
    let plan = SagaPlan(
      createdMilliseconds: sampleSession.client.createdMilliseconds, title: "saga",
      steps: ["key", "other"].map {
        SagaOperation(.default, $0, .add(delta: 1), role: .compensatable)
      })
    let bodies: [CommandBody] =
      sampleAccessCommands.map { .meta(.access($0)) }
      + [.mutate(keyspace: .sagas, key: "id", .put(value: SagaRequest.start(plan).encoded))]
    let mutations = bodies.map { body in
      let command = Command(session: sampleSession, body: body)
      return Request(.mutate(command, encoded: Bytes(encoded(command) { $0.encode(into: &$1) })))
    }
    let scan = ScanCommand(
      keyspace: .default, from: "k", to: "l", descending: false, keysOnly: false, limit: 9)
    let requests =
      requestSamples() + mutations + AccessQuery.allCases.map { Request(.access($0)) }
      + [Request(.read(.scan(scan)), group: GroupID(1))]
    return SecureNode.callers.indices.flatMap { caller in
      requests.map { [UInt8(caller)] + encoded($0) { $0.encode(into: &$1) } }
    }
  }
}

/// Bootstraps a cluster of one node in memory and creates its users.
private final class SecureNode: NodeIO {
  typealias Store = MemoryState
  typealias Log = MemoryLog

  struct Files: DirectoryFiles {
    func save(_: DirectoryIdentity) {}
    func save(upgradeHold _: Bool) {}
    func save(incarnation _: UInt64) {}
    func save(_: DirectoryLineage) {}
    func save(_: CommitMarks) -> Bool { true }
  }

  /// Each user's token is the user's name. The user `unknown` does not exist.
  static let callers = ["unknown", "reader", "writer", "root"]

  /// A core is a value, so every input gets a fresh copy.
  static let prototype: (NodeCore, Now) = {
    do { return try SecureNode().bootstrap() } catch {
      fatalError("cannot bootstrap the node: \(error)")
    }
  }()

  private(set) var now = Now(
    instant: .zero, wallMilliseconds: sampleSession.client.createdMilliseconds)
  private var logWork: [LogWriter.Work] = []
  private var jobs: [BackgroundJob] = []

  /// A non-cryptographic substitute for SHA-256.
  @Sendable private static func hash(_ bytes: Bytes) -> Bytes {
    var random = SeededRandom(seed: XXH3.hash(bytes))
    return Bytes((0..<32).map { _ in UInt8(random.below(256)) })
  }

  private static var users: [User] {
    var users = callers.dropFirst().map { User(name: $0, tokens: [.init(hash: hash(Bytes($0)))]) }
    users[0].grants = [Grant(.read, .default, prefix: "k")]
    users[1].grants = [Grant(.write, .default, prefix: "k")]
    users[2].roles = [Role.admin]
    return users
  }

  private func bootstrap() throws -> (NodeCore, Now) {
    var configuration = NodeConfiguration(
      node: NodeID(1), members: [.init(node: NodeID(1), address: "n1:1")], directoryID: 1)
    configuration.partitions = 1
    configuration.replication = 1
    configuration.security.mode = .require
    configuration.security.sha256 = Self.hash
    configuration.recordedDigest = configuration.creationDigest
    let log = try MemoryLog.create(
      node: NodeID(1), creationDigest: configuration.creationDigest,
      options: LogOptions(saltSeed: 1))
    let store = MemoryState()
    let stores = NodeStores(
      log: log, machines: StateMachines(store: store), apStates: APStates(store: store))
    let driver = NodeDriver(
      configuration: configuration, recovery: try stores.recover(configuration), stores: stores,
      files: Files(), io: self, jobs: RedisJobRunner(), random: SeededRandom(seed: 1))
    driver.start()
    for step in 0..<200 {
      now = Now(
        instant: now.instant + .milliseconds(20), wallMilliseconds: now.wallMilliseconds + 20)
      driver.tick(NodeGauges())
      for user in Self.users where step == 100 {
        driver.withCore { $0.propose(.meta(.access(.addUser(user))), now: now, into: &$1) }
      }
      try finishWork(of: driver, log)
    }
    let table = driver.map.access
    require(table.isEnabled && table.user("root") != nil, "the node has the table \(table)")
    return (driver.withCore { core, _ in core }, now)
  }

  private func finishWork(of driver: NodeDriver<SecureNode>, _ log: MemoryLog) throws {
    driver.endTurn()
    while !logWork.isEmpty || !jobs.isEmpty {
      var writer = LogWriter(logWork)
      let due = jobs
      logWork = []
      jobs = []
      while let written = try writer.writeNext(to: log) {
        try log.sync()
        driver.step(written.persisted)
      }
      for job in due {
        job.run()
        driver.complete(job)
      }
      driver.endTurn()
    }
  }

  func enqueue(_ work: LogWriter.Work) { logWork.append(work) }
  func submit(_ job: BackgroundJob) { jobs.append(job) }
  func stop(_ reason: StopReason) { fatalError("the node stopped: \(reason)") }
  func log(_: NodeEvent, at _: Now) {}
  func audit(_: AuditRecord, at _: Now) {}
  func send(_: NodeOutputs.LinkFrame) {}
  func send(_: ByteWriter, _: Range<Int>, on _: ConnectionID) -> Bool { false }
  func send(_: Reply, to _: Caller) -> Bool { false }
  func send(_: NodeOutputs.Datagram) {}
  func execute(_: NodeOutputs.ConnectionAction) -> Bool { true }
  func hasProgressed(_: ConnectionID) -> Bool { false }
}
