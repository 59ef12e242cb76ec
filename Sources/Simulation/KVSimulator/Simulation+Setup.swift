import KVBase
import KVClientCore
import KVCommand
import KVDriver
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVRaft
import KVState

/// Creates the nodes and clients of a run from its seed.
extension Simulation {
  static func makeNodes(
    _ world: World, _ random: inout SeededRandom
  ) throws -> [SimulatedNode] {
    let profile = world.options.profile
    let members = (0..<world.options.founders).map {
      NodeConfiguration.Member(
        node: NodeID(UInt32($0 + 1)), address: Transports.address(of: $0))
    }
    let usesLease =
      switch profile.reads {
      case .readIndex: false
      case .lease: true
      case .mixed: random.chance(1, in: 2)
      }
    // With `.mixed`, half of the runs use small Raft buffers, so entries are reread from the log.
    let hasSmallBuffers = random.chance(1, in: 2)
    let late = lateNode(profile, &random)
    // In half of the ap runs, replicas remember only a few recently written keys. Anti-entropy
    // rounds then have to compare all records.
    let remembersFewKeys = profile.apSettings != nil && random.chance(1, in: 2)
    let limits = driverLimits(areSmall: random.chance(1, in: 2))
    return try (0..<profile.nodes).map { index in
      var configuration = NodeConfiguration(
        node: NodeID(UInt32(index + 1)), members: members, directoryID: random.next() | 1)
      configuration.address = Transports.address(of: index)
      configure(&configuration, for: profile)
      configuration.linearizableReads = usesLease ? .lease : .readIndex
      configuration.replicaLimits = replicaLimits(world.options, remembersFewKeys)
      setBuffers(&configuration, areTiny: profile.buffers == .tiny, areSmall: hasSmallBuffers)
      if world.options.lowersMemoryLimits { lowerMemoryLimits(&configuration) }
      configuration.recordedDigest = configuration.creationDigest
      let drift = Int64(random.below(8_001)) - 4_000
      let clock = SimulatedClock(
        start: random.below(1 << 40), partsPerMillion: drift,
        wallOffsetMilliseconds: Int64(random.below(200)) - 100)
      let logOptions = LogOptions(segmentBytes: profile.segmentBytes, saltSeed: random.next())
      let log = try MemoryLog.create(
        node: configuration.node, creationDigest: configuration.creationDigest,
        options: logOptions)
      let node = SimulatedNode(
        index: index, configuration: configuration, log: log, clock: clock,
        limits: limits, world: world, random: random.fork())
      node.machine.disk.queueNanoseconds = profile.diskQueueNanoseconds
      let delay = late?.node == index ? late?.delay ?? 0 : 0
      let startsAt = delay + random.below(50_000_000)
      if index < members.count, index != world.options.absentFounder {
        world.schedule(.start(node: index), at: startsAt)
      } else {
        node.process.holdDown()
      }
      return node
    }
  }

  /// Applies the settings that do not depend on the seed.
  private static func configure(
    _ configuration: inout NodeConfiguration, for profile: SimulationProfile
  ) {
    configuration.holdsUpgrade = profile.upgrades
    configuration.partitions = profile.partitions
    configuration.replication = min(3, profile.nodes)
    if let quorum = profile.apSettings {
      configuration.defaultMode = .ap
      configuration.defaultAPSettings = quorum
    }
    configuration.flushBytes = profile.flushBytes
    configuration.logKeepBytes = profile.logKeepBytes
    configuration.hintKeepBytes = profile.hintKeepBytes
    // Runs are short. The default hold outlasts every clock fault, and a short one lets purging
    // resume after restarts.
    if !profile.faults.contains(where: { $0.kind == .wallJump }) {
      configuration.purgeHold = .seconds(1)
    }
    configuration.backlogBytes = profile.backlogBytes
    configuration.verifyInterval = profile.verifyInterval
  }

  /// One seed in three lowers the limits, unless the profile is a baseline without faults. The
  /// retention of sagas keeps its default, because `SagaChecks` needs the record of every finished
  /// saga. `SagaRulesRun` lowers it instead.
  private static func replicaLimits(_ options: SimulationOptions, _ remembersFewKeys: Bool)
    -> ReplicaLimits
  {
    ReplicaLimits {
      $0.sessionsPerGroup = options.profile.sessionsPerGroup
      if remembersFewKeys { $0.recentKeys = 8 }
      guard options.lowersReplicaLimits else { return }
      $0.sagaIntentsPerKey = 2
      $0.siblings = 3
      $0.batchBytes = 128
      $0.hintAgeMilliseconds = 1000
      $0.dueRows = 1
      $0.scannedRecords = 4
      $0.fragmentBytes = 100
    }
  }

  private static func setBuffers(
    _ configuration: inout NodeConfiguration, areTiny: Bool, areSmall: Bool
  ) {
    guard areTiny || areSmall else { return }
    configuration.raft.tailBytes = areTiny ? 1 : 1 << 10
    configuration.raft.appendBytes = areTiny ? 1 : 512
    configuration.raft.inflightBytes = areTiny ? 1 : 2 << 10
  }

  /// Each bound leaves room for only two or three requests of the workload.
  private static func lowerMemoryLimits(_ configuration: inout NodeConfiguration) {
    configuration.raft.tailBytes = 1 << 10
    configuration.raft.uncommittedBytes = 256
    configuration.memory.uncommittedBytes = 192
    configuration.memory.undurableBytes = 512
    configuration.memory.heldReadBytes = 800
    configuration.memory.connectionReadBytes = 400
    configuration.memory.waitingWriteBytes = 512
  }

  /// Small limits make reads and lookups wait in the driver's queues.
  private static func driverLimits(areSmall: Bool) -> DriverLimits {
    var limits = DriverLimits()
    guard areSmall else { return limits }
    limits.turnReplyBytes = 64
    limits.recordReads = 1
    limits.pageReads = 1
    limits.apReadBytes = 1 << 10
    limits.lookupBytes = StateLimits.readThreads * ApplyLookups.partBytes
    return limits
  }

  /// Chooses a node that starts 1 to 6 s late, in half of the runs with five fixed members. The
  /// other four nodes then bootstrap the cluster without it. Returns `nil` if no node is late.
  private static func lateNode(
    _ profile: SimulationProfile, _ random: inout SeededRandom
  ) -> (node: Int, delay: UInt64)? {
    guard profile.bootstrapNodes == 5, !profile.changesMembers, random.chance(1, in: 2) else {
      return nil
    }
    return (Int(random.below(5)), 1_000_000_000 + random.below(5_000_000_000))
  }

  static func makeClients(
    _ world: World, _ random: inout SeededRandom
  ) -> ClientRunner {
    let profile = world.options.profile
    let endpoints = (0..<profile.nodes).map { Endpoint(address: Transports.address(of: $0)) }
    // By default a client sends ap requests to the partition's first replica. In some runs each
    // client is pinned to one node instead, so that every node acts as a coordinator.
    let pinsClients =
      profile.apSettings != nil && random.chance(1, in: 2) && !profile.changesMembers
    let clients = (0..<profile.workload.clients).map { index in
      var settings = ClientSettings(endpoints: endpoints)
      // Every second client has a short attempt timeout, so that it retries requests that were
      // already applied.
      if index % 2 == 1 { settings.attemptTimeout = .milliseconds(120) }
      let client = SimulatedClient(
        index: index, endpoint: profile.nodes + index,
        pinnedNode: pinsClients ? index % profile.nodes : nil, lanes: profile.workload.lanes,
        groups: profile.groups, settings: settings,
        clockAhead: profile.clientClocksAhead[index % profile.clientClocksAhead.count],
        random: random.fork())
      for lane in 0..<profile.workload.lanes {
        world.schedule(
          .clientNextOperation(client: index, lane: lane),
          at: 300_000_000 + client.random.below(500_000_000))
      }
      return client
    }
    var workload = profile.workload
    // Sagas must get past full keys without timeouts, except under the rules of the first version.
    if world.options.lowersReplicaLimits {
      workload.longStepMilliseconds = profile.upgrades ? 1000 : 600_000
    }
    return ClientRunner(clients, workload: workload, apSettings: profile.apSettings)
  }
}

extension SimulationOptions {
  var lowersMemoryLimits: Bool { profile.reachesMemoryBounds && seed % 2 == 1 }
  fileprivate var lowersReplicaLimits: Bool { seed % 3 == 0 && !profile.faults.isEmpty }
}
