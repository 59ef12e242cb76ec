import KVBase
import KVClientCore
import KVCommand
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVRaft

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
    let late = lateNode(profile, &random)
    return try (0..<profile.nodes).map { index in
      var configuration = NodeConfiguration(
        node: NodeID(UInt32(index + 1)), members: members, directoryID: random.next() | 1)
      configuration.address = Transports.address(of: index)
      configure(&configuration, for: profile)
      configuration.linearizableReads = usesLease ? .lease : .readIndex
      configure(&configuration, with: world.limits)
      if profile.hasUnequalTimers {
        configuration.raft.heartbeatInterval = .milliseconds(10 + random.below(51))
        configuration.raft.electionTimeout = .milliseconds(300 + random.below(701))
      }
      configuration.recordedDigest = configuration.creationDigest
      let drift = Int64(random.below(8_001)) - 4_000
      let clock = SimulatedClock(
        start: random.below(1 << 40), partsPerMillion: drift,
        wallOffsetMilliseconds: profile.wallOffsetMilliseconds + Int64(random.below(200)) - 100)
      let logOptions = LogOptions(segmentBytes: profile.segmentBytes, saltSeed: random.next())
      let log = try MemoryLog.create(
        node: configuration.node, creationDigest: configuration.creationDigest,
        options: logOptions)
      let node = SimulatedNode(
        index: index, configuration: configuration, log: log, clock: clock,
        limits: world.limits.driver, world: world, random: random.fork())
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
    configuration.heldVersion = profile.upgradesFrom ?? .oldestServed
    if profile.controlsAccess { configuration.security = SimulatedCredentials.settings }
    configuration.partitions = profile.partitions
    configuration.replication = profile.replication
    if let quorum = profile.apSettings {
      configuration.defaultMode = .ap
      configuration.defaultAPSettings = quorum
    }
    configuration.flushBytes = profile.flushBytes
    configuration.logKeepBytes = profile.logKeepBytes
    // Runs are short. The default hold outlasts every clock fault, and a short one lets purging
    // resume after restarts.
    if !profile.faults.contains(where: { $0.kind == .wallJump || $0.kind == .wrongTime }) {
      configuration.purgeHold = .seconds(1)
    }
    configuration.verifyInterval = profile.verifyInterval
  }

  private static func configure(_ configuration: inout NodeConfiguration, with limits: RunLimits) {
    configuration.replicaLimits = limits.replica
    configuration.memory = limits.memory
    configuration.raft = limits.raft
    configuration.hintKeepBytes = limits.hintKeepBytes
    configuration.heldLimitBytes = limits.heldLimitBytes
    configuration.watchFeedBytes = limits.watchFeedBytes
    configuration.backlogBytes = limits.backlogBytes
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

  private static func clientSettings(_ profile: SimulationProfile) -> ClientSettings {
    let endpoints = (0..<profile.nodes).map { Endpoint(address: Transports.address(of: $0)) }
    var settings = ClientSettings(endpoints: endpoints)
    // Another cluster's node may occupy an address during the first call, which must not fail the
    // workload. Dialing all endpoints would also change the run of every recorded seed. A client
    // whose cluster is replaced needs the comparison to distrust nodes that have no cluster yet.
    if !profile.restoresBackups { settings.comparisonWait = nil }
    return settings
  }

  /// Returns a client of an operator or of the `TransactionRunner`. Its index follows those
  /// of the workload's clients.
  static func makeExtraClient(
    _ number: Int, pinnedNode: Int? = nil, _ profile: SimulationProfile,
    _ random: inout SeededRandom
  ) -> SimulatedClient {
    let index = profile.workload.clients + number
    var settings = clientSettings(profile)
    if number == 1, !profile.isBadDay { settings.attemptTimeout = .milliseconds(120) }
    return SimulatedClient(
      index: index, endpoint: profile.nodes + index, pinnedNode: pinnedNode,
      lanes: profile.workload.lanes, groups: profile.groups, settings: settings,
      clockAhead: profile.wallOffsetMilliseconds, random: random.fork())
  }

  /// Its clients follow the one that takes backups.
  static func makeFlood(_ profile: SimulationProfile, _ random: inout SeededRandom) -> Flood {
    let clients = (1...Flood.clientCount).map { makeExtraClient($0, profile, &random) }
    return Flood(
      clients, linkBytesPerSecond: profile.paths?.bytesPerSecond ?? 0, random: random.fork())
  }

  static func makeClients(
    _ world: World, _ random: inout SeededRandom
  ) -> ClientRunner {
    let profile = world.options.profile
    // By default a client sends ap requests to the partition's first replica. In some runs each
    // client is pinned to one node instead, so that every node acts as a coordinator.
    let pinsClients =
      profile.apSettings != nil && random.chance(1, in: 2) && !profile.changesMembers
    let spreadsClients: Bool =
      profile.holdsWrites || profile.workload.sharesSession || profile.isMergeable
      || profile.delaysLostRecords
    let token = APSession.Token(keys: world.limits.sessionKeys)
    let clients = (0..<profile.workload.clients).map { index in
      var settings = clientSettings(profile)
      // Every second client has a short attempt timeout, so that it retries requests that were
      // already applied.
      if index % 2 == 1 { settings.attemptTimeout = .milliseconds(120) }
      // The last client finds a holder only by falling back from the replicas.
      if spreadsClients, index < profile.nodes {
        settings.preferredNode = NodeID(UInt32(index + 1))
      }
      if profile.controlsAccess { settings.token = SimulatedCredentials.token(ofClient: index) }
      let client = SimulatedClient(
        index: index, endpoint: profile.nodes + index,
        pinnedNode: pinsClients ? index % profile.nodes : nil, lanes: profile.workload.lanes,
        groups: profile.groups, settings: settings,
        clockAhead: profile.clientClocksAhead[index % profile.clientClocksAhead.count],
        random: random.fork())
      if profile.workload.sharesSession { client.apSession.token = token }
      for lane in 0..<profile.workload.lanes {
        world.schedule(
          .clientNextOperation(client: index, lane: lane),
          at: 300_000_000 + client.random.below(500_000_000))
      }
      return client
    }
    var workload = profile.workload
    // Sagas must get past full keys without timeouts.
    if world.limits.replica.sagaIntentsPerKey < ReplicaLimits().sagaIntentsPerKey {
      workload.longStepMilliseconds = 600_000
    }
    return ClientRunner(clients, workload: workload, apSettings: profile.apSettings)
  }
}
