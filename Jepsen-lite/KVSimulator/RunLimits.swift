import KVBase
import KVClientCore
import KVDriver
import KVNodeContract
import KVRaft
import KVState

/// The limits of all nodes in one run. The workloads are too small to reach the limits of a real
/// node, so each seed lowers a random subset of them.
struct RunLimits {
  private(set) var replica = ReplicaLimits()
  private(set) var driver = DriverLimits()
  private(set) var memory = MemoryLimits()
  private(set) var raft = RaftSettings()
  private(set) var hintKeepBytes: Int
  private(set) var backlogBytes: Int
  private(set) var watchFeedBytes = 1 << 20
  private(set) var heldLimitBytes = 1 << 20
  private(set) var sessionKeys: Int = ClientLimits.sessionKeys
  private(set) var draws: LimitDraws
  /// Whether the run checks the memory bounds after every event loop iteration.
  private(set) var checksMemory = false

  init(_ options: SimulationOptions) {
    let profile = options.profile
    draws = LimitDraws(seed: options.seed)
    replica.sessionsPerGroup = profile.sessionsPerGroup
    hintKeepBytes = profile.hintKeepBytes
    backlogBytes = profile.backlogBytes
    if profile.buffers == .tiny {
      raft.tailBytes = 1
      raft.appendBytes = 1
      raft.inflightBytes = 1
    }
    if profile.workload.repeatsSagaIDs { replica.keptSagas = Int(options.seed % 4) }
    if profile.hasLargeWrites {
      replica.largeWrites.stepKeys = 1 + Int(options.seed % 2)
      replica.largeWrites.unstagedBytes = 300
      if options.seed % 3 != 0 { replica.largeWrites.partsInFlight = 1 }
    }
    if profile.reachesMemoryBounds, options.seed % 2 == 1 { tightenMemoryBounds() }
    if profile.apSettings?.conflict == .counter {
      let range: ClosedRange<UInt64> = profile.counterRunMilliseconds
      draws.lower("counterRunMilliseconds", &replica.counterRunMilliseconds, to: range, oneIn: 1)
    }
    // With so few recent keys, rounds need scrubs.
    if profile.delaysLostRecords, options.seed % 2 == 0 { replica.recentKeys = 2 }
    // A replica that refuses data at a lowered limit would make its peers send it again.
    guard options.drawsLimits, profile.workload.largeValueBytes == 0, !profile.isBadDay else {
      return
    }
    // Lowered limits can overload a node or evict views, which makes plain reads fail.
    guard !profile.keepsEveryCut else { return }
    drawCPLimits()
    drawDriverLimits()
    drawMemoryBounds()
    if profile.workers != [1] {
      draws.lower("queuedBytes", &memory.queuedBytes, to: 65536...262_144, oneIn: 4)
    }
    if profile.workload.hasSagas { drawSagaLimits() }
    if profile.workload.hasTransactions || profile.hasHistory {
      draws.lower("watchHistoryBytes", &watchFeedBytes, to: 1024...16384)
    }
    if profile.workload.hasTransactions {
      draws.lower("idempotencyKeys", &replica.idempotencyKeys, to: 1...3, oneIn: 3)
    }
    if profile.spansPartitions {
      draws.lower("savedViews", &driver.savedViews, to: 4...64, oneIn: 4)
    }
    if profile.apSettings != nil { drawAPLimits() }
    if profile.workload.sharesSession {
      draws.lower("sessionKeys", &sessionKeys, to: 1...4, oneIn: 1)
    }
    if profile.holdsWrites {
      draws.lower("heldLimitBytes", &heldLimitBytes, to: 1024...8192, oneIn: 4)
    }
  }

  /// Whether the cluster may purge the records of finished sagas during the run.
  var purgesSagas: Bool {
    replica.keptSagas < ReplicaLimits().keptSagas
      || replica.keptSagaMilliseconds < ReplicaLimits().keptSagaMilliseconds
  }

  private mutating func drawCPLimits() {
    draws.lower("sessionsPerGroup", &replica.sessionsPerGroup, to: 3...8, oneIn: 4)
    draws.lower("applyTurnBytes", &replica.applyTurnBytes, to: 1...1024)
    draws.lower("batchBytes", &replica.batchBytes, to: 64...1024)
    draws.lower("backlogBytes", &backlogBytes, to: 2048...8192, oneIn: 4)
    draws.lower("tailBytes", &raft.tailBytes, to: 1...4096)
    draws.lower("appendBytes", &raft.appendBytes, to: 128...2048)
    draws.lower("inflightBytes", &raft.inflightBytes, to: 1024...4096)
  }

  private mutating func drawSagaLimits() {
    draws.lower("sagaIntentsPerKey", &replica.sagaIntentsPerKey, to: 1...4)
    draws.lower("liveSagas", &replica.liveSagas, to: 1...8)
    draws.lower("keptSagas", &replica.keptSagas, to: 0...16)
    draws.lower("keptSagaMilliseconds", &replica.keptSagaMilliseconds, to: 100...8000)
    draws.lower("sagasPurgedAtOnce", &replica.sagasPurgedAtOnce, to: 1...3)
  }

  private mutating func drawAPLimits() {
    draws.lower("siblings", &replica.siblings, to: 2...6)
    draws.lower("hintKeepBytes", &hintKeepBytes, to: 32...2048)
    draws.lower("hintAgeMilliseconds", &replica.hintAgeMilliseconds, to: 200...4000)
    draws.lower("hintBatchKeys", &replica.hintBatchKeys, to: 1...4)
    draws.lower("outstandingUpdateBytes", &replica.outstandingUpdateBytes, to: 64...2048)
    draws.lower("apPageBytes", &replica.apPageBytes, to: 1...1024)
    draws.lower("fragmentBytes", &replica.fragmentBytes, to: 100...400)
    draws.lower("recentKeys", &replica.recentKeys, to: 4...32)
    draws.lower("dueRows", &replica.dueRows, to: 1...4)
    draws.lower("scannedRecords", &replica.scannedRecords, to: 2...16)
  }

  /// Small limits make reads and lookups wait in the driver's queues.
  private mutating func drawDriverLimits() {
    let lookupBytes = UInt64(StateLimits.readThreads * ApplyLookups.partBytes)
    draws.lower("turnReplyBytes", &driver.turnReplyBytes, to: 32...256)
    draws.lower("recordReads", &driver.recordReads, to: 1...2)
    draws.lower("sliceRows", &driver.sliceRows, to: 1...8)
    draws.lower("pageReads", &driver.pageReads, to: 1...2)
    draws.lower("apReadBytes", &driver.apReadBytes, to: 512...2048)
    draws.lower("lookupBytes", &driver.lookupBytes, to: lookupBytes...lookupBytes)
  }

  /// Requests above these bounds are refused. Most runs therefore keep them, so that enough
  /// operations succeed.
  private mutating func drawMemoryBounds() {
    let before = draws.text
    draws.lower("groupUncommittedBytes", &raft.uncommittedBytes, to: 512...4096, oneIn: 8)
    draws.lower("nodeUncommittedBytes", &memory.uncommittedBytes, to: 512...4096, oneIn: 8)
    draws.lower("undurableBytes", &memory.undurableBytes, to: 512...4096, oneIn: 8)
    draws.lower("heldReadBytes", &memory.heldReadBytes, to: 800...4096, oneIn: 8)
    draws.lower("connectionReadBytes", &memory.connectionReadBytes, to: 400...2048, oneIn: 8)
    draws.lower("waitingWriteBytes", &memory.waitingWriteBytes, to: 512...4096, oneIn: 8)
    if draws.text != before { checksMemory = true }
  }

  /// The lowest limit on the proposals of a worker.
  static let proposalBytes = 192

  /// Each bound leaves room for only two or three requests of the workload.
  private mutating func tightenMemoryBounds() {
    raft.tailBytes = 1 << 10
    raft.uncommittedBytes = 256
    memory.uncommittedBytes = Self.proposalBytes
    memory.undurableBytes = 512
    memory.heldReadBytes = 800
    memory.connectionReadBytes = 400
    memory.waitingWriteBytes = 512
    checksMemory = true
  }
}
