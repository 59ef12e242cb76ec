import KVBase
import KVCommand
import KVLeaderless
import KVLog
import KVRedisCommands
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVDriver
@testable import KVNodeContract
@testable import KVNodeCore

/// The ap work that a test holds back, as a slow disk would.
struct QuorumHolds {
  /// While set, no record is in memory, so entries that need one wait for `releaseLookups`.
  var lookups = false
  /// While set, reads of records start but do not end before `releaseReads`.
  var reads = false
  /// Holds only the reads of this key, or of every key if `nil`.
  var readsOf: Bytes?
  /// Bytes of entries that were passed to the state.
  var appliedBytes = 0
  /// The most rows that were passed to the state at once.
  var largestSlice = 0
  fileprivate var jobs: [BackgroundJob] = []
  fileprivate var answers: [NodeInput] = []
}

/// A `NodeDriver` on in-memory stores. Its I/O completes at once unless a test holds it back, and
/// it records everything that it sends.
final class TestNode {
  let configuration: NodeConfiguration
  let log: MemoryLog
  let machines: StateMachines<MemoryState>
  /// The state of the ap replicas, in the same store.
  let quorums: APStates<MemoryState>
  var quorumHolds = QuorumHolds()
  private var started: NodeDriver<TestNode>?
  /// The workers after the host's.
  private(set) var workers: [TestWorker] = []
  private(set) var now: Now
  private var logWork: [LogWriter.Work] = []
  private var jobs: [BackgroundJob] = []
  private var failure: (any Error)?
  private var turns = 0
  /// While set, log writes do not complete.
  var isDiskStuck = false
  /// The milliseconds by which the node's wall clock is ahead of the cluster's.
  var wallAhead: UInt64 = 0
  /// The pressure that the node's state store reports.
  var isUnderPressure = false
  var volumes: [Volume] = []
  var disk = DiskUsage()
  var stuck: [UInt64] = []
  /// The total size of the writes that the stuck disk has held back.
  var stuckBytes = 0
  /// The writes that the stuck disk holds back.
  var stuckWrites: [NodeOutputs.Persist] = []
  /// The entry bytes applied in each turn.
  var applySizes: [Int] = []
  /// The size in bytes of each log write.
  var persistSizes: [Int] = []
  /// While set, the jobs of scans wait for `releaseScans` before they run.
  var holdsScans = false
  private(set) var heldScans: [BackgroundJob] = []
  /// While set, apply requests collect in `heldApplies`.
  var holdsApplies = false
  var heldApplies: [ApplyRequest] = []
  /// While set, no record is in memory, and the disk lookups that applies need are held back.
  var holdsLookups = false
  /// The lookups that have read their records and are held back.
  private(set) var lookedUp: [BackgroundJob] = []
  private(set) var lookupCount = 0
  /// While set, no record is in memory, and leader jobs wait for `releaseLeaderJobs` once they have
  /// read their records.
  var holdsLeaderJobs = false
  /// Like `holdsLeaderJobs`, but the records stay in memory, so cheap jobs do not wait.
  var holdsSlowJobs = false
  var heldLeaderJobs: [BackgroundJob] = []
  var startedLeaderJobs: [LeaderJob] = []
  var frames: [(connection: ConnectionID, frame: Frame)] = []
  var connections: [NodeOutputs.ConnectionAction] = []
  var replies: [(stream: UInt32, reply: Reply)] = []
  /// The connections whose remote end has stopped reading.
  var congested: [ConnectionID] = []
  /// The connections on which the node has sent GOAWAY.
  var sentAway: [ConnectionID] = []
  var goaways: [ConnectionID: Goaway] = [:]
  var closed: Set<ConnectionID> = []
  var fatal: String?
  var warnings: [String] = []
  var errors: [String] = []
  var notes: [String] = []
  var audits: [AuditRecord] = []
  var rounds: [(keys: Int, records: Int, bytes: Int)] = []
  /// The connects and disconnects of peers that the node has reported.
  var peerEvents: [(node: NodeID, isConnected: Bool)] = []
  /// The cluster version saved in the identity file.
  var directoryVersion = ClusterVersion.first
  /// The last change of the upgrade hold in the data directory.
  var savedHold: Bool?
  var clusterID: UInt64
  /// Every version of the file `committed` that this process has saved.
  var commitMarks: [CommitMarks] = []
  var hasSpaceForMarks = true
  /// The groups whose replica was created or reset since this process started.
  var begun: [GroupID] = []
  /// The number of installed snapshot chunks, by group.
  var chunksInstalled: [GroupID: Int] = [:]
  var snapshotsBegun: [GroupID] = []
  /// While set, the node opens no snapshot for another replica.
  var holdsSnapshots = false
  private var heldSnapshots: [NodeOutputs.Snapshot] = []
  /// Called with each request that takes 10 ms or longer.
  var onSlowRequest: ((FinishedRequest, StageClock) -> Void)?

  /// A test can lower `recentKeys` to make the ap plane's list of recent keys overflow.
  init(
    _ configuration: NodeConfiguration, log: MemoryLog, state: MemoryState,
    recentKeys: Int = ReplicaLimits().recentKeys, now: Now
  ) throws {
    self.configuration = configuration
    clusterID = configuration.clusterID
    self.log = log
    machines = StateMachines(store: state, limits: configuration.replicaLimits)
    quorums = APStates(store: state, limits: ReplicaLimits { $0.recentKeys = recentKeys })
    self.now = now
    let stores = NodeStores(log: log, machines: machines, apStates: quorums)
    let recovery = try stores.recover(configuration)
    started = NodeDriver(
      configuration: configuration, recovery: recovery, stores: stores,
      files: TestFiles(node: self), io: self, jobs: RedisJobRunner(scripts: OneCommandEngine()),
      random: SeededRandom(seed: UInt64(configuration.node.rawValue)),
      reporting: RequestReporting(slowThreshold: .milliseconds(10), sampleRatio: nil, seed: 0) {
        [unowned self] finished, _, _, clock in onSlowRequest?(finished, clock)
      })
    workers = (1..<configuration.workers.count).map { TestWorker($0, of: self, recovery, stores) }
    driver.workers = workers.map { worker in { worker.messages.append($0) } }
    driver.start()
  }

  var driver: NodeDriver<TestNode> {
    guard let started else { preconditionFailure("the driver is used before it is created") }
    return started
  }

  var core: NodeCore { driver.runner.core }
  var heldItems: HeldItems { driver.runner.core.heldItems() }
  var heldReadBytes: Int { driver.runner.core.heldReadBytes }

  /// Passes an input to the core without ending the turn.
  func step(_ input: NodeInput, _ now: Now) {
    setClock(now)
    if case .tick(let gauges) = input { driver.tick(gauges) } else { driver.step(input) }
  }

  func feed(_ input: NodeInput, _ now: Now) throws {
    step(input, now)
    try endTurn(now)
  }

  private func setClock(_ now: Now) {
    self.now = Now(instant: now.instant, wallMilliseconds: now.wallMilliseconds + wallAhead)
  }

  /// Ends turns and completes their I/O until nothing is left to do.
  func endTurn(_ now: Now) throws {
    setClock(now)
    while true {
      if driver.endTurn(), !driver.hasStopped {
        precondition(driver.runner.outputs.isEmpty, "the turn ended with unexecuted outputs")
      }
      if let error = failure.take() { throw error }
      if workers.contains(where: { $0.run() }) { continue }
      if logWork.isEmpty, jobs.isEmpty { return checkInvariants() }
      try writeLog()
      let due = jobs
      jobs = []
      for job in due { run(job) }
    }
  }

  /// A planted fault may violate an invariant, and is left for the test to find. The check takes a
  /// third of an unoptimized turn, so only a full run checks every turn.
  private func checkInvariants() {
    turns += 1
    guard Effort.isFull || turns.isMultiple(of: 11) else { return }
    if !FaultPlanting.isAnyPlanted { driver.runner.core.checkInvariants() }
  }

  private func writeLog() throws {
    let due = logWork
    logWork = []
    for work in due {
      if case .seal = work, isDiskStuck { continue }
      var writer = LogWriter([work])
      while let written = try writer.writeNext(to: log) {
        guard isDiskStuck, case .persist(let persist) = work else {
          try log.sync()
          driver.step(written.persisted)
          continue
        }
        stuck.append(persist.number)
        stuckBytes += Self.size(of: persist)
        stuckWrites.append(persist)
      }
    }
  }

  private static func size(of persist: NodeOutputs.Persist) -> Int {
    persist.records.reduce(0) { $0 + LogRecordCodec.encodedSize($1) }
  }

  private func run(_ job: BackgroundJob) {
    if job.kind == .apLookup, quorumHolds.lookups { return quorumHolds.jobs.append(job) }
    if job.kind == .pageRead, holdsScans { return heldScans.append(job) }
    job.run()
    if job.kind == .applyLookup { lookupCount += 1 }
    if job.kind == .applyLookup, holdsLookups { return lookedUp.append(job) }
    if job.kind == .leaderJob, holdsLeaderJobs || holdsSlowJobs {
      return heldLeaderJobs.append(job)
    }
    driver.complete(job)
  }

  /// Completes the held leader jobs, and later ones at once.
  func releaseLeaderJobs(_ now: Now) throws {
    holdsLeaderJobs = false
    for job in exchange(&heldLeaderJobs, with: []) { driver.complete(job) }
    try endTurn(now)
  }

  /// Runs the held scans, and later ones at once.
  func releaseScans(_ now: Now) throws {
    holdsScans = false
    jobs += exchange(&heldScans, with: [])
    try endTurn(now)
  }

  /// Completes the lookups that ap entries wait for, and later ones at once.
  func releaseLookups(_ now: Now) throws {
    quorumHolds.lookups = false
    machines.store.missesMemory = holdsLookups
    jobs += quorumHolds.jobs
    quorumHolds.jobs = []
    try endTurn(now)
  }

  /// Delivers the held reads, whose results date from the time at which they started.
  func releaseReads(_ now: Now) throws {
    quorumHolds.reads = false
    let answers = quorumHolds.answers
    quorumHolds.answers = []
    for answer in answers { try feed(answer, now) }
  }

  /// Flushes the state, so that the log can drop the entries that have been applied.
  func flushState(_ now: Now) throws {
    driver.withCore { $1.flushState = true }
    try endTurn(now)
  }

  /// Completes the stuck log writes, and lets later ones complete at once.
  func releaseDisk(_ now: Now) throws {
    isDiskStuck = false
    try log.sync()
    guard let last = stuck.last else { return }
    stuck = []
    stuckWrites = []
    try feed(.persisted(last, end: log.end), now)
  }

  func report(_ group: GroupID, _ now: Now) -> NodeReport.Group? {
    core.reports.status(now: now.instant).groups.first { $0.group == group }
  }

  /// The cluster map, as this node knows it.
  var map: ClusterMap { core.reports.clusterView.map }

  /// The groups of which the node holds a replica.
  var replicas: [GroupID] {
    core.reports.status(now: .zero).groups.map(\.group)
  }

  /// Returns the commands in a replica's log, starting at index 1.
  func commands(of group: GroupID) throws -> [Command] {
    let entries = try log.read(
      group, from: LogIndex(1),
      through: report(group, .init(instant: .zero, wallMilliseconds: 0))?
        .last ?? .zero, maxBytes: .max)
    return try entries.filter { $0.kind == .command }.map { try Command(decoding: $0.payload) }
  }
}

extension TestNode: NodeIO {
  typealias Store = MemoryState
  typealias Log = MemoryLog
  typealias Files = TestFiles

  func enqueue(_ work: LogWriter.Work) {
    logWork.append(work)
    guard case .persist(let persist) = work else { return }
    for case .reset(let group, _, _, _, _) in persist.records { begun.append(group) }
    persistSizes.append(Self.size(of: persist))
  }

  func submit(_ job: BackgroundJob) { jobs.append(job) }

  func send(_ frame: NodeOutputs.LinkFrame) {
    if frame.type == .goaway {
      sentAway.append(frame.connection)
      goaways[frame.connection] = try? Goaway(decoding: frame.payload)
    }
    frames.append(
      (frame.connection, Frame(type: frame.type, stream: frame.stream, payload: frame.payload)))
  }

  func send(_ writer: ByteWriter, _ range: Range<Int>, on connection: ConnectionID) -> Bool {
    let payload = Bytes(Array(writer.bytes[range]))
    frames.append((connection, Frame(type: .peer, stream: 0, payload: payload)))
    return congested.contains(connection)
  }

  /// Records the reply as a client would decode it.
  func send(_ reply: Reply, to caller: Caller) -> Bool {
    guard !closed.contains(caller.connection) else { return false }
    var writer = ByteWriter()
    reply.encode(into: &writer)
    if case .failed(let refusal) = reply {
      // An operator must find the same cause in the message.
      #expect(refusal.cause == FailureCause.allCases.first { refusal.message.contains($0.phrase) })
    }
    do { replies.append((caller.stream, try Reply(decoding: writer.take()))) } catch {
      failure = error
    }
    return congested.contains(caller.connection)
  }

  func send(_: NodeOutputs.Datagram) {}

  func execute(_ action: NodeOutputs.ConnectionAction) -> Bool {
    connections.append(action)
    switch action {
    case .open: break
    case .close(let connection), .closeWhenSent(let connection): closed.insert(connection)
    }
    return true
  }

  func hasProgressed(_: ConnectionID) -> Bool { false }

  func log(_ event: NodeEvent, at _: Now) {
    switch event {
    case .note(.error, let text): errors.append(text)
    case .note(.warning, let text): warnings.append(text)
    case .note(.info, let text): notes.append(text)
    case .round(_, let keys, let records, let bytes, _): rounds.append((keys, records, bytes))
    case .peer(let node, let isConnected): peerEvents.append((node, isConnected))
    default: break
    }
  }

  func audit(_ record: AuditRecord, at _: Now) { audits.append(record) }

  func stop(_ reason: StopReason) {
    if case .storage(let error) = reason { failure = error }
  }
}

extension TestNode: DriverObserver {
  /// Takes out the work that the test holds back. A request to stop is only recorded, so that a
  /// test can see the core's later outputs.
  func willExecute(_ outputs: inout NodeOutputs, now _: Now) throws(StorageError) {
    if holdsSnapshots {
      let held = outputs.snapshots.partition { if case .open = $0 { true } else { false } }
      heldSnapshots += outputs.snapshots[held...]
      outputs.snapshots.removeSubrange(held...)
    } else if !heldSnapshots.isEmpty {
      outputs.snapshots += exchange(&heldSnapshots, with: [])
    }
    machines.store.missesMemory = holdsLookups || quorumHolds.lookups || holdsLeaderJobs
    startedLeaderJobs += outputs.jobs
    fatal = outputs.fatal.take() ?? fatal
    if holdsApplies {
      heldApplies += outputs.applies
      outputs.applies = []
    } else if !outputs.applies.isEmpty {
      applySizes.append(outputs.applies.flatMap(\.entries).reduce(0) { $0 + $1.encodedSize })
    }
    guard quorumHolds.reads else { return }
    for read in outputs.apReads {
      guard case .record(let name, _) = read.query,
        quorumHolds.readsOf == nil || quorumHolds.readsOf == name.key,
        let answer = try quorums.read(read.partition, read.query, tier: .all)
      else { continue }
      quorumHolds.answers.append(.apRead(read.number, answer))
      outputs.apReads.removeAll { $0.number == read.number }
    }
  }

  func didApply(_ requests: [APApplyRequest], _: [APStatus]) {
    quorumHolds.largestSlice = max(quorumHolds.largestSlice, requests.reduce(0) { $0 + $1.work })
    for entries in requests.flatMap(\.batches) {
      var writer = ByteWriter()
      entries.encode(into: &writer)
      quorumHolds.appliedBytes += writer.count
    }
  }

  func didExecute(_ operation: NodeOutputs.Snapshot) {
    if case .beginInstall(_, let group, _) = operation { snapshotsBegun.append(group) }
    if case .installChunk(_, let group, _, _) = operation {
      chunksInstalled[group, default: 0] += 1
    }
  }
}

struct TestFiles: DirectoryFiles {
  unowned let node: TestNode

  func save(_ identity: DirectoryIdentity) {
    node.clusterID = identity.clusterID
    node.directoryVersion = identity.version
  }
  func save(upgradeHold: Bool) { node.savedHold = upgradeHold }
  func save(incarnation _: UInt64) {}
  func save(_: DirectoryLineage) {}

  func save(_ marks: CommitMarks) -> Bool {
    if node.hasSpaceForMarks { node.commitMarks.append(marks) }
    return node.hasSpaceForMarks
  }
}
