package import KVBase
internal import KVNodeContract
import KVNodeCore

/// The cluster shape, workload and fault mix of a run. The seed determines everything else.
package struct SimulationProfile: Sendable {
  package var name: String
  package var nodes = 3
  /// Each start of a node has one of these numbers of workers.
  package var workers = [1]
  /// Whether nodes join, leave and are replaced. Unless `onlyChange` is set, the first three nodes
  /// bootstrap the cluster and the others join later.
  package var changesMembers = false
  /// If set, the run makes only this membership change instead of random ones. Requires
  /// `changesMembers`.
  var onlyChange: MoveScenario?
  /// The maximum number of random membership changes. For tests, which need a quiet period.
  var memberChangeLimit: UInt64 = .max
  /// Whether the last records of a lost disk arrive late (see `LateRecords`).
  var delaysLostRecords: Bool = false
  /// Whether replica moves are aborted, paused and limited during the run (see `MoveInterference`).
  /// Requires `changesMembers`.
  package var interferesWithMoves = false
  /// The replication factors that the cluster has in turn, instead of changing its members (see
  /// `ReplicationOperator`). Requires `changesMembers`.
  var factors: [Int] = []
  /// Whether `MoveInterference` also changes the replication factor at random.
  var interferesWithReplication = false
  /// Whether the ap keyspace becomes sloppy (see `SloppyOperator`). Requires `changesMembers`.
  package var holdsWrites = false
  /// Whether nodes move to new addresses while nodes of another cluster take over the old ones.
  var changesAddresses = false
  /// The cluster version from which the run upgrades, if it does (see `UpgradeOperator`).
  var upgradesFrom: ClusterVersion?
  var upgrades: Bool { upgradesFrom != nil }
  /// Whether backups are taken during the load (see `BackupOperator`).
  package var takesBackups = false
  /// Whether snapshot scans take the place of those backups (see `SnapshotChecks`).
  var takesSnapshots: Bool = false
  /// How the whole cluster is restored during the load, if at all.
  var restore: RestoreOperator.Method?
  /// Whether the nodes require TLS and authentication (see `AccessOperator`).
  package var controlsAccess = false
  /// Whether further clients use a history keyspace (see `HistoryRunner`).
  package var hasHistory = false
  /// Whether transactions span partitions, with `StepCrashes`. Requires `workload.hasTransactions`.
  package var spansPartitions = false
  /// Whether Redis calls use the accounts of the `Bank` too. Requires `spansPartitions`.
  var sharesBankWithRedis: Bool = false
  /// Whether plain reads are a main part of the load. It adds `ReaderThread`s and `RepeatedRuns`
  /// to `spansPartitions`, and a `RestoredBank` to `restore`.
  var stressesPlainReads: Bool = false
  /// The workload of further clients, which make Redis calls (see `RedisRunner`).
  var redis: RedisCalls?
  /// Whether the `LargeWriteLimits` are so low that the workload's writes count as large.
  package var hasLargeWrites = false
  package var partitions = 4
  package var workload = Workload()
  /// Settings of the clients' keyspace if it is an ap keyspace; `nil` for a cp keyspace.
  package var apSettings: APSettings?
  /// The range from which each seed draws `ReplicaLimits.counterRunMilliseconds`.
  var counterRunMilliseconds: ClosedRange<UInt64> = 50...5_000
  package var faults: [(kind: FaultKind, weight: UInt64)] = []
  package var meanGapNanoseconds: UInt64 = 900_000_000
  package var longestFaultNanoseconds: UInt64 = 3_000_000_000
  /// The interval of simulated time in which faults start, in nanoseconds. If `nil`, the interval
  /// runs from shortly after cluster startup until the end of the client load.
  package var faultSpan: Range<UInt64>?
  /// Time after `faultSpan` within which every node must have bootstrapped; `nil` for no deadline.
  package var bootstrapLimitNanoseconds: UInt64?
  /// Maximum error of a clock's rate. The leader lease is safe as long as both the leader's and the
  /// followers' clocks stay within 45,000 ppm.
  package var clockBoundPartsPerMillion = 45_000
  /// Whether an isolated leader has the slowest clock, and keeps only the last client.
  var slowsIsolatedLeaders = false
  package var reads = Reads.mixed
  /// Log bytes written between two flushes of the state store. This value and `logKeepBytes` (the
  /// amount of log kept for lagging followers) are small so that followers need snapshots.
  package var flushBytes = 4 << 10
  package var logKeepBytes: Int? = 16 << 10
  /// The size that the nodes believe each cp replica to have.
  var reportedReplicaBytes: Int = 0
  /// Added to each read and write of a snapshot, so that transfers meet compactions and elections.
  var snapshotStepNanoseconds: UInt64 = 0
  package var hintKeepBytes = NodeLimits.hintBytes
  package var segmentBytes = 8 << 10
  /// Maximum size of a follower's committed but unapplied entries, in bytes. Above this limit the
  /// follower accepts no more entries.
  package var backlogBytes = NodeLimits.backlogBytes
  /// Whether runs with an odd seed lower the memory bounds, so that the workload reaches them.
  var reachesMemoryBounds = false
  /// The interval of the background comparison of cp replicas; `nil` disables it.
  var verifyInterval: TimeAmount?
  package var snapshotChunkBytes = 512

  /// Size of the Raft buffers. Small buffers make replicas read entries back from the log and send
  /// them one at a time.
  package var buffers = Buffers.mixed

  /// Maximum number of client sessions per group. A small value causes constant eviction.
  package var sessionsPerGroup = ReplicaLimits().sessionsPerGroup
  /// Whether clients occasionally end their sessions and then continue to send requests.
  package var clientsLeave = false
  /// Whether the run includes a misbehaving client that reuses sequence numbers for different
  /// commands. See `Misuse`.
  package var clientsMisuse = false
  /// How far each client's wall clock is ahead, in milliseconds. The values are assigned to the
  /// clients round-robin.
  package var clientClocksAhead: [Int64] = [0]

  /// Latency multiplier of every disk while no fault is active; 1 is a fast disk.
  package var diskSlowness: UInt64 = 1
  /// Fixed queueing delay before every sync.
  package var diskQueueNanoseconds: UInt64 = 0
  /// Maximum extra delay of a frame that an unreliable link reorders or duplicates.
  package var latenessNanoseconds: UInt64 = 50_000_000
  /// The distances and the bandwidth between the nodes; `nil` for loopback.
  var paths: SimulatedPath.Range?
  /// Whether each node draws its own heartbeat interval and election timeout.
  var hasUnequalTimers: Bool = false
  /// Whether rows of cp replicas change by themselves during the load (see `ReplicaDamage`).
  package var damagesReplicas: Bool = false
  /// Whether the plan also has the long faults of `SickNodes`.
  var hasSickNodes: Bool = false
  /// Whether the cluster is overloaded and must still make progress (see `BadDay`). Requests then
  /// pass the nodes' request queues, no disk is lost, and `kvctl` neither crashes nor stalls.
  package var isBadDay: Bool = false

  package enum Buffers: Sendable { case mixed, tiny }
  package enum Reads: Sendable { case readIndex, lease, mixed }

  /// The replication factor at bootstrap. No later factor is lower.
  var replication: Int { factors.first ?? min(3, nodes) }

  /// Number of Raft groups: the meta group plus one per partition.
  package var groups: Int { partitions + 1 }

  package init(name: String, faults: [(kind: FaultKind, weight: UInt64)] = []) {
    self.name = name
    self.faults = faults
  }
}

extension SimulationProfile {
  /// A cp keyspace under every kind of fault except `restore` and `fullDisk`.
  package static var cp: SimulationProfile {
    var profile = SimulationProfile(
      name: "cp",
      faults: FaultKind.allCases.filter { $0 != .restore && $0 != .fullDisk }.map { kind in
        switch kind {
        case .isolateLeader, .crash, .crashLeader, .pauseLeader, .unruly: (kind, 3)
        case .crashAll, .crashMajority: (kind, 1)
        default: (kind, 2)
        }
      })
    profile.verifyInterval = .seconds(2)
    return profile
  }

  /// Sagas that transfer amounts between a few accounts, under the faults of `cp`.
  package static var sagas: SimulationProfile {
    var profile = cp
    profile.name = "sagas"
    profile.workload.sagasOfTwenty = 4
    return profile
  }

  /// An ap keyspace under the faults of `cp` except `muteNewLeaders`.
  package static var ap: SimulationProfile {
    var profile = cp
    profile.name = "ap"
    profile.apSettings = APSettings()
    // This fault targets new Raft leaders, and ap writes bypass Raft.
    profile.faults.removeAll { $0.kind == .muteNewLeaders }
    profile.meanGapNanoseconds = 600_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Like `ap`, with sagas that write to the ap keyspace after their pivot step.
  package static var apSagas: SimulationProfile {
    var profile = ap
    profile.name = "ap-sagas"
    profile.workload.sagasOfTwenty = 5
    return profile
  }

  /// Like `ap`, with concurrent writes kept as siblings.
  package static var apSiblings: SimulationProfile {
    var profile = ap
    profile.name = "ap-siblings"
    profile.apSettings = APSettings(conflict: .siblings)
    return profile
  }

  /// Replicas are unreachable for a long time while keys are deleted. Messages can arrive seconds
  /// late.
  package static var apAway: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-away",
      faults: [
        (.crash, 6), (.isolate, 6), (.pause, 4), (.unruly, 5), (.slowLinks, 4), (.oneWay, 3),
        (.slowDisk, 2),
      ])
    profile.apSettings = APSettings()
    profile.meanGapNanoseconds = 2_000_000_000
    profile.longestFaultNanoseconds = 8_000_000_000
    profile.latenessNanoseconds = 4_000_000_000
    profile.workload.deletesOfTwenty = 6
    return profile
  }

  /// Tests that a deleted key stays deleted, in short runs with few keys. A replica is unreachable
  /// during the deletes, hints are disabled, and the other replicas purge tombstones as early as
  /// they may.
  package static var apDeleted: SimulationProfile {
    var profile = apAway
    profile.name = "ap-deleted"
    profile.faults = [(.crash, 6), (.isolate, 6), (.pause, 3), (.unruly, 3)]
    profile.partitions = 1
    profile.hintKeepBytes = 0
    profile.meanGapNanoseconds = 1_200_000_000
    profile.longestFaultNanoseconds = 4_000_000_000
    profile.workload.clients = 3
    profile.workload.registers = 2
    profile.workload.epochLength = 3_000_000_000
    profile.workload.deletesOfTwenty = 7
    return profile
  }

  /// Writes are acknowledged before they are durable, on slow disks. There are no crashes, because
  /// a crash may legitimately lose such writes.
  package static var apPeriodic: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-periodic",
      faults: [
        (.slowDisk, 6), (.pause, 4), (.isolate, 3), (.slowLinks, 3), (.breakConnections, 3),
        (.halves, 2), (.unruly, 2),
      ])
    profile.apSettings = APSettings(isPeriodic: true)
    profile.diskSlowness = 20
    profile.reachesMemoryBounds = true
    profile.meanGapNanoseconds = 700_000_000
    profile.longestFaultNanoseconds = 2_500_000_000
    // These slow disks take longer to write the usual amount than a fault lasts, so no follower
    // would need a snapshot.
    profile.logKeepBytes = 0
    return profile
  }

  /// An ap keyspace with drifting and jumping clocks. Some jumps are large enough that a node must
  /// refuse to coordinate writes because of clock skew.
  package static var apClocks: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-clocks",
      faults: [
        (.wallJump, 8), (.clockRate, 4), (.crash, 4), (.isolate, 3), (.pause, 3), (.halves, 2),
        (.slowDisk, 2), (.wrongTime, 5), (.slowLinks, 2),
      ])
    profile.apSettings = APSettings()
    profile.meanGapNanoseconds = 500_000_000
    profile.longestFaultNanoseconds = 3_000_000_000
    return profile
  }

  /// Elections and crashes on slow disks. Exposes votes that are sent before they are durable.
  package static var crashVotes: SimulationProfile {
    var profile = SimulationProfile(
      name: "crash-votes",
      faults: [
        (.crash, 6), (.crashLeader, 6), (.crashMajority, 3), (.crashAll, 2), (.slowDisk, 5),
        (.pauseLeader, 3), (.isolateLeader, 3), (.unruly, 1),
      ])
    profile.meanGapNanoseconds = 400_000_000
    profile.longestFaultNanoseconds = 900_000_000
    return profile
  }

  /// Leaders replicate one old entry and are then cut off, as in figure 8 of the Raft paper.
  package static var figure8: SimulationProfile {
    var profile = SimulationProfile(
      name: "figure-8",
      faults: [
        (.muteNewLeaders, 12), (.isolateLeader, 3), (.crashLeader, 3), (.muteLeader, 5),
      ])
    profile.buffers = .tiny
    profile.diskSlowness = 12
    profile.reads = .readIndex
    profile.meanGapNanoseconds = 300_000_000
    profile.longestFaultNanoseconds = 2_000_000_000
    return profile
  }

  /// Leaders are isolated or paused while others take over. Reads use the lease, and clock drift
  /// stays within its bound.
  package static var lease: SimulationProfile {
    var profile = SimulationProfile(
      name: "lease",
      faults: [
        (.isolateLeader, 6), (.pauseLeader, 6), (.deafLeader, 4), (.muteLeader, 4),
        (.clockRate, 4), (.slowLinks, 3), (.halves, 2), (.crashLeader, 2), (.shutdown, 2),
      ])
    profile.reads = .lease
    profile.meanGapNanoseconds = 500_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Followers fall behind the retained log and need snapshots, and clients retry.
  package static var snapshot: SimulationProfile {
    var profile = SimulationProfile(
      name: "snapshot",
      faults: [
        (.isolate, 6), (.crash, 5), (.unruly, 4), (.breakConnections, 4), (.isolateLeader, 3),
        (.crashLeader, 3), (.slowDisk, 2), (.stuckDisk, 2),
      ])
    profile.longestFaultNanoseconds = 5_000_000_000
    profile.flushBytes = 1 << 10
    profile.logKeepBytes = 2 << 10
    profile.segmentBytes = 2 << 10
    profile.snapshotChunkBytes = 128
    return profile
  }

  package static var network: SimulationProfile {
    SimulationProfile(
      name: "network",
      faults: [
        (.halves, 3), (.isolate, 3), (.isolateLeader, 3), (.oneWay, 3), (.deafLeader, 2),
        (.muteLeader, 2), (.flapping, 3), (.unruly, 4), (.slowLinks, 3), (.breakConnections, 3),
        (.halfOpen, 3),
      ])
  }

  package static var disk: SimulationProfile {
    var profile = SimulationProfile(
      name: "disk",
      faults: [
        (.slowDisk, 4), (.stuckDisk, 4), (.failedSync, 5), (.crash, 4), (.crashMajority, 2),
        (.crashAll, 2), (.crashLeader, 3), (.wipe, 3),
      ])
    profile.meanGapNanoseconds = 500_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Clock drift far beyond the lease's bound. Reads use ReadIndex, which does not rely on clocks.
  package static var clocks: SimulationProfile {
    var profile = SimulationProfile(
      name: "clocks",
      faults: [
        (.clockRate, 8), (.wallJump, 6), (.pause, 3), (.pauseLeader, 3), (.isolateLeader, 3),
        (.crashLeader, 1), (.wrongTime, 4),
      ])
    profile.clockBoundPartsPerMillion = 500_000
    profile.reads = .readIndex
    return profile
  }

  /// Tests retry deduplication. Responses are lost, so clients retry mutations that were already
  /// applied. Partitions keep fewer sessions than there are clients, and some clients' clocks are
  /// wrong.
  package static var sessions: SimulationProfile {
    var profile = SimulationProfile(
      name: "sessions",
      faults: [
        (.breakConnections, 8), (.flapping, 2), (.crashLeader, 3), (.isolateLeader, 3),
        (.slowLinks, 4), (.pauseLeader, 3), (.slowDisk, 3), (.wallJump, 1),
      ])
    profile.sessionsPerGroup = 3
    profile.clientsLeave = true
    profile.clientsMisuse = true
    profile.clientClocksAhead = [0, -3_600_000, 86_400_000, 5_000, 0, 40]
    profile.meanGapNanoseconds = 250_000_000
    profile.longestFaultNanoseconds = 700_000_000
    return profile
  }

  /// Nodes of a new cluster crash, lose power and restart during the first two seconds. After that
  /// there are no faults, and bootstrap must complete.
  package static var forming: SimulationProfile {
    var profile = SimulationProfile(
      name: "forming",
      faults: [(.crash, 4), (.crashMajority, 3), (.crashAll, 5), (.pause, 1)])
    profile.faultSpan = 10_000_000..<2_000_000_000
    profile.meanGapNanoseconds = 130_000_000
    profile.longestFaultNanoseconds = 80_000_000
    // Slow disks make bootstrap take about as long as the interval between two crashes.
    profile.diskSlowness = 100
    profile.bootstrapLimitNanoseconds = 4_000_000_000
    return profile
  }

  /// Stale reads, which any replica may serve, while replicas are paused or poorly connected.
  package static var stale: SimulationProfile {
    var profile = SimulationProfile(
      name: "stale",
      faults: [
        (.pause, 8), (.pauseLeader, 3), (.isolate, 2), (.isolateLeader, 3), (.slowLinks, 3),
        (.oneWay, 2), (.clockRate, 3), (.crash, 2), (.stuckDisk, 2),
      ])
    profile.workload.staleOfTen = 6
    profile.meanGapNanoseconds = 500_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Tests backpressure. The state stores stop keeping up with writes for so long that followers
  /// reach their limit of unapplied entries.
  package static var pressure: SimulationProfile {
    var profile = SimulationProfile(
      name: "pressure",
      faults: [(.storePressure, 8), (.crash, 1), (.isolateLeader, 1), (.slowDisk, 1), (.pause, 1)])
    profile.backlogBytes = 2 << 10
    profile.reachesMemoryBounds = true
    profile.longestFaultNanoseconds = 6_000_000_000
    profile.workload.meanPause = 30_000_000
    return profile
  }

  /// Leaders fail while disks are slow. Tests the messages that a new leader sends before it has
  /// committed its first entry.
  package static var succession: SimulationProfile {
    var profile = SimulationProfile(
      name: "succession", faults: [(.crashLeader, 8), (.isolateLeader, 4), (.pauseLeader, 2)])
    profile.diskSlowness = 150
    profile.workload.staleOfTen = 7
    profile.meanGapNanoseconds = 600_000_000
    profile.longestFaultNanoseconds = 900_000_000
    return profile
  }

  /// Every log sync takes longer than an election timeout. Votes must be synced before they are
  /// sent, so a candidate waits that long for them and must not start a new term in the meantime.
  /// No faults are needed, because the cluster's first elections already test this.
  package static var diskQueue: SimulationProfile {
    var profile = SimulationProfile(name: "disk-queue")
    profile.diskQueueNanoseconds = 650_000_000
    profile.flushBytes = 1 << 10
    profile.logKeepBytes = 2 << 10
    profile.segmentBytes = 2 << 10
    return profile
  }

  /// Connections end in every possible way: refused, broken, abandoned, or silently half-open.
  package static var links: SimulationProfile {
    var profile = SimulationProfile(
      name: "links",
      faults: [
        (.halfOpen, 8), (.breakConnections, 4), (.crash, 4), (.shutdown, 2), (.pause, 3),
        (.isolate, 2), (.oneWay, 2), (.flapping, 2),
      ])
    profile.longestFaultNanoseconds = 2_000_000_000
    return profile
  }
}
