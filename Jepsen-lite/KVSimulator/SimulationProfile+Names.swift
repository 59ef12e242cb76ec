import KVBase
import KVNodeContract

extension SimulationProfile {
  package static let names = [
    "cp", "calm", "crash-votes", "figure-8", "lease", "snapshot", "network", "disk", "clocks",
    "sessions", "links", "forming", "stale", "ap", "ap-siblings", "ap-away", "ap-deleted",
    "ap-clocks", "ap-periodic", "ap-sagas", "ap-members", "pressure", "succession", "disk-queue",
    "sagas", "restored", "ap-restored", "upgrade", "ap-upgrade", "full", "ap-full", "saga-full",
    "members", "replaced", "saga-members", "aborts", "ap-aborts", "addresses", "backup",
    "ap-backup", "access", "transactions", "transactions-members", "cluster-restored",
    "cluster-snapshot", "cluster-backup", "cluster-recovered", "keyspace-restored",
    "keyspace-replaced", "history", "history-full", "redis", "redis-queue", "redis-clocks",
    "redis-members", "redis-full", "two-phase", "two-phase-members", "two-phase-backup",
    "large-redis", "large-history", "scans", "idle", "workers", "ap-workers", "ap-sloppy",
    "ap-session", "ap-sloppy-session", "ap-counter", "ap-set", "ap-counter-members",
    "ap-set-members", "ap-counter-lost", "ap-siblings-lost",
    "absences", "discards", "two-phase-redis", "two-phase-upgrade", "two-phase-export",
    "whole-reads", "whole-reads-calm", "whole-reads-restored", "whole-reads-backup",
    "whole-reads-replaced",
    "damage", "damage-members", "damage-discards", "replication",
    "ap-replication", "replication-members", "ap-replication-members", "distant", "distant-calm",
    "ap-distant", "thin", "thin-absences", "ap-thin", "sick", "ap-sick", "saga-ids",
    "saga-outcomes", "saga-upgrade", "bad-day", SagaRulesRun.profile,
  ]

  package static func named(_ name: String) -> SimulationProfile? {
    switch name {
    case "cp": .cp
    case "calm", SagaRulesRun.profile: SimulationProfile(name: name)
    case "crash-votes": .crashVotes
    case "figure-8": .figure8
    case "lease": .lease
    case "snapshot": .snapshot
    case "absences": .absences
    case "discards": .discards
    case "damage": cp.damagingReplicas(as: name)
    case "damage-members": members.damagingReplicas(as: name)
    case "damage-discards": discards.damagingReplicas(as: name)
    case "network": .network
    case "disk": .disk
    case "restored": cp.restoring(as: name)
    case "ap-restored": ap.restoring(as: name)
    case "cluster-restored": cp.restoringCluster(from: .copies, as: name)
    case "cluster-snapshot": cp.restoringCluster(from: .snapshots, as: name)
    case "cluster-backup": cp.restoringCluster(from: .backup, as: name)
    case "cluster-recovered": cp.restoringCluster(from: .survivors, as: name)
    case "keyspace-restored": cp.restoringCluster(from: .keyspace, as: name)
    case "keyspace-replaced": cp.restoringCluster(from: .replacement, as: name)
    case "upgrade": sagas.upgrading(as: name)
    case "ap-upgrade": ap.upgrading(as: name)
    case "backup": sagas.takingBackups(as: name)
    case "ap-backup": ap.takingBackups(as: name)
    case "access": sagas.controllingAccess(as: name)
    case "full": cp.fillingDisks(as: name)
    case "ap-full": ap.fillingDisks(as: name)
    case "saga-full": sagas.fillingDisks(as: name)
    case "clocks": .clocks
    case "sessions": .sessions
    case "links": .links
    case "forming": .forming
    case "stale": .stale
    case "ap": .ap
    case "ap-siblings": .apSiblings
    case "ap-away": .apAway
    case "ap-deleted": .apDeleted
    case "ap-clocks": .apClocks
    case "ap-periodic": .apPeriodic
    case "ap-sagas": .apSagas
    case "ap-members": .apMembers
    case "ap-sloppy": .apSloppy
    case "ap-session": ap.sharingSession(as: name)
    case "ap-sloppy-session": apSloppy.sharingSession(as: name)
    case "pressure": .pressure
    case "succession": .succession
    case "disk-queue": .diskQueue
    case "sagas": .sagas
    case "members": .members
    case "replaced": .replaced
    case "aborts": .aborts
    case "ap-aborts": .apAborts
    case "scans": cp.scanning(as: name)
    case "workers": sagas.runningTransactions(as: name).changingWorkers(as: name)
    case "ap-workers": ap.changingWorkers(as: name)
    case "idle": stale.idling(as: name)
    case "replication": cp.changingReplication(as: name)
    case "ap-replication": ap.changingReplication(as: name)
    case "replication-members": aborts.mixingInReplication(as: name)
    case "ap-replication-members": apAborts.mixingInReplication(as: name)
    case "addresses": .addresses
    case "saga-members": .sagaMembers
    default: transactional(name) ?? wholeReads(name) ?? slow(name) ?? mergeable(name)
    }
  }

  private static func slow(_ name: String) -> SimulationProfile? {
    switch name {
    case "distant": cp.inDistantZones(as: name)
    case "distant-calm": SimulationProfile(name: name).atLongestDistance
    case "ap-distant": ap.inDistantZones(as: name)
    case "thin": cp.onThinLinks(as: name)
    case "thin-absences": cp.onThinLinks(as: name, faults: [(.shutdown, 1)])
    case "ap-thin": ap.onThinLinks(as: name, faults: [(.shutdown, 1)])
    case "sick": cp.withSickNodes(as: name)
    case "ap-sick": ap.withSickNodes(as: name)
    case "bad-day": .badDay
    default: nil
    }
  }

  /// The zones are up to 500 ms apart. The delays keep changing, and the nodes' timers differ.
  private func inDistantZones(as name: String) -> SimulationProfile {
    var profile: SimulationProfile = self
    profile.name = name
    profile.paths = SimulatedPath.Range(roundTripMilliseconds: 0...500)
    profile.hasUnequalTimers = true
    // Few of these faults would meet an election, because elections are slow and rare here.
    profile.faults.removeAll { $0.kind == .muteNewLeaders }
    profile.meanGapNanoseconds = 4_000_000_000
    profile.longestFaultNanoseconds = 6_000_000_000
    return profile
  }

  /// All nodes have the default timers, because one with a long timeout could win every election.
  private var atLongestDistance: SimulationProfile {
    var profile: SimulationProfile = self
    profile.paths = SimulatedPath.Range(roundTripMilliseconds: 500...500)
    return profile
  }

  /// A large value occupies a link of 5 Mbit/s for longer than an election timeout.
  func onThinLinks(as name: String, faults: [(kind: FaultKind, weight: UInt64)] = [])
    -> SimulationProfile
  {
    var profile: SimulationProfile = self
    profile.name = name
    profile.paths = SimulatedPath.Range(roundTripMilliseconds: 10...30, bytesPerSecond: 625_000)
    profile.faults = faults
    profile.meanGapNanoseconds = 6_000_000_000
    profile.longestFaultNanoseconds = 12_000_000_000
    profile.verifyInterval = nil
    profile.workload.largeValueBytes = 500_000
    profile.workload.meanPause = 500_000_000
    profile.snapshotChunkBytes = NodeLimits.snapshotChunkBytes
    profile.flushBytes = 1 << 20
    profile.segmentBytes = 1 << 20
    profile.logKeepBytes = 2 << 20
    return profile
  }

  private static func transactional(_ name: String) -> SimulationProfile? {
    switch name {
    case "saga-ids": sagas.repeatingSagaIDs.upgrading(from: .oldestServed, as: name)
    case "saga-outcomes": sagas.contestingJournals(as: name)
    case "saga-upgrade": sagas.contestingJournals(as: name).upgrading(from: .oldestServed, as: name)
    case "transactions": sagas.runningTransactions(as: name)
    case "transactions-members": sagaMembers.runningTransactions(as: name)
    case "two-phase": sagas.spanningPartitions(as: name)
    case "two-phase-members": sagaMembers.changingWorkers(as: name).spanningPartitions(as: name)
    case "two-phase-backup":
      sagas.fillingDisks(as: name).takingBackups(as: name).spanningPartitions(as: name)
    case "two-phase-upgrade":
      sagas.spanningPartitions(as: name).upgrading(from: .oldestServed, as: name)
    case "two-phase-export":
      sagas.takingBackups(as: name, asSnapshots: true).spanningPartitions(as: name)
    case "two-phase-redis":
      sagas.takingBackups(as: name).spanningPartitions(as: name, withRedis: true)
    case "history": cp.keepingHistory(as: name)
    case "history-full": cp.keepingHistory(as: name).fillingDisks(as: name, alone: true)
    case "redis": cp.takingBackups(as: name).callingRedis(.keys, as: name)
    case "redis-queue": cp.callingRedis(.queues, as: name)
    case "redis-clocks": .redisClocks
    case "redis-members": members.callingRedis(.keys, as: name)
    case "redis-full": cp.fillingDisks(as: name).callingRedis(.keys, as: name)
    case "large-redis": cp.callingRedis(.keys, as: name).dividingWrites()
    case "large-history": cp.keepingHistory(as: name).dividingWrites()
    default: nil
    }
  }

  private static func wholeReads(_ name: String) -> SimulationProfile? {
    var profile: SimulationProfile = sagas.spanningPartitions(as: name)
    switch name {
    case "whole-reads":
      // These faults take a read's views away, or leave it with an outdated leader.
      profile.faults = [
        (.crashLeader, 3), (.crash, 2), (.isolateLeader, 4), (.pauseLeader, 2), (.shutdown, 1),
        (.unruly, 1),
      ]
    case "whole-reads-calm": profile.faults = []
    case "whole-reads-restored": profile = cp.restoringCluster(from: .copies, as: name)
    case "whole-reads-backup": profile = cp.restoringCluster(from: .backup, as: name)
    case "whole-reads-replaced": profile = cp.restoringCluster(from: .replacement, as: name)
    default: return nil
    }
    profile.stressesPlainReads = true
    return profile
  }

  var repeatsRuns: Bool { stressesPlainReads && spansPartitions && !faults.isEmpty }
  /// The events that a profile for plain reads must cover, in place of those of transactions.
  package var plainReadFeatures: [TwoPhaseFeature] {
    guard stressesPlainReads, spansPartitions else { return [] }
    return [.commit, .scan, .laterPage, .multiGet]
      + (faults.isEmpty ? [] : [.lostCut, .latePrepare])
  }
  /// Whether no plain read may fail or start over.
  var keepsEveryCut: Bool { stressesPlainReads && faults.isEmpty }

  /// Whether any client sends transactions, as the holder of a lock does, or Redis calls.
  var usesTransactions: Bool {
    workload.hasTransactions || restoresCluster || hasHistory || redis != nil
  }

  package var restoresCluster: Bool { restore != nil }
  var restoresBackups: Bool { restore == .backup || restore == .survivors }

  /// Added to `SimulatedClock.wallStart`, because a restore derives revisions from the time since
  /// 2025. Changing the start itself would change the run of every recorded seed.
  var wallOffsetMilliseconds: Int64 { restoresCluster ? 100_000_000_000 : 0 }

  /// The number of clients that operators have for themselves.
  var operatorClients: Int {
    if hasHistory { return HistoryRunner.clientCount + (takesBackups ? 1 : 0) }
    if redis != nil { return RedisRunner.clientCount }
    if isBadDay { return 1 + Flood.clientCount }
    return restoresCluster ? RestoreOperator.clientCount : takesBackups || controlsAccess ? 1 : 0
  }

  private func contestingJournals(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.workload.journals = SagaJournals()
    profile.workload.sagasOfTwenty = 10
    return profile
  }

  private var repeatingSagaIDs: SimulationProfile {
    var profile: SimulationProfile = self
    profile.workload.repeatsSagaIDs = true
    profile.workload.sagasOfTwenty = 8
    return profile
  }

  private func upgrading(from version: ClusterVersion = .first, as name: String)
    -> SimulationProfile
  {
    var profile = self
    profile.name = name
    profile.upgradesFrom = version
    return profile
  }

  private func restoringCluster(
    from method: RestoreOperator.Method, as name: String
  ) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.restore = method
    profile.workload.clients = 0
    // With more nodes than replicas, a partition can lack a survivor.
    if method == .survivors { profile.nodes = 5 }
    profile.faults = [(.crash, 4), (.crashAll, 1), (.isolate, 2), (.pause, 1)]
    profile.longestFaultNanoseconds = 1_000_000_000
    return profile
  }

  private func keepingHistory(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.hasHistory = true
    profile.partitions = 2
    profile.workload.clients = 1
    return profile
  }

  private func dividingWrites() -> SimulationProfile {
    var profile = takingBackups(as: name)
    profile.hasLargeWrites = true
    profile.faults = [(.crash, 2), (.isolateLeader, 3), (.isolate, 1), (.fullDisk, 3)]
    return profile
  }

  private func scanning(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.partitions = 8
    profile.workload.hasScans = true
    return profile
  }

  private func changingWorkers(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.workers = [1, 2, 3, 4]
    return profile
  }

  private func sharingSession(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.workload.sharesSession = true
    // Each key keeps its version long enough for a read on the other side of a network partition.
    profile.workload.registers = 24
    profile.faults += [(.halves, 12), (.isolateLeader, 6)]
    // The clients write no Raft entries, and these faults are short. Without moves, no follower
    // would therefore fall behind the usual amount of log and need a snapshot.
    if !changesMembers { profile.logKeepBytes = 0 }
    return profile
  }

  private func idling(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.meanGapNanoseconds = 1_500_000_000
    profile.workload.clients = 2
    profile.workload.lanes = 1
    profile.workload.meanPause = 1_000_000_000
    profile.workload.registers = 1
    return profile
  }

  private func takingBackups(as name: String, asSnapshots: Bool = false) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.takesBackups = true
    profile.takesSnapshots = asSnapshots
    return profile
  }

  private func controllingAccess(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.controlsAccess = true
    profile.workload.clients = 4
    profile.workload.sagasOfTwenty = 2
    return profile
  }

  private func runningTransactions(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.workload.hasTransactions = true
    profile.workload.clients = 2
    profile.workload.sagasOfTwenty = 2
    return profile
  }

  /// Faults are further apart than usual, because `StepCrashes` adds its own. Many of them deliver
  /// a message again after its run has ended.
  private func spanningPartitions(as name: String, withRedis: Bool = false) -> SimulationProfile {
    var profile = runningTransactions(as: name)
    profile.spansPartitions = true
    profile.sharesBankWithRedis = withRedis
    profile.diskSlowness = 4
    profile.faults.append((.unruly, faults.reduce(0) { $0 + $1.weight } / 3))
    profile.meanGapNanoseconds = 1_500_000_000
    profile.latenessNanoseconds = 200_000_000
    return profile
  }

  /// Returns a one-line description of the named profile, for `jepsen-lite sim --profiles`.
  package static func text(of name: String) -> String { texts[name] ?? "" }

  private static let texts: [String: String] = [
    "cp": "a cp keyspace under a mix of all kinds of fault",
    "calm": "no faults: the baseline that must always pass",
    "crash-votes": "crashes and elections on slow disks; tests the durability of votes",
    "figure-8": "leaders are cut off at their first commit (figure 8 of the Raft paper)",
    "lease": "leaders are isolated or paused and then replaced; tests lease reads",
    "snapshot": "followers fall behind the retained log and need snapshots; clients retry",
    "network": "network partitions, message loss, duplication and reordering, slow links",
    "distant": "zones are up to 500 ms apart and nodes have unequal timers, under all faults",
    "distant-calm": "zones are 250 to 500 ms apart; no leader may be deposed",
    "ap-distant": "an ap keyspace in zones that are up to 500 ms apart, under all faults",
    "thin": "large values on links of 5 Mbit/s; no leader may be deposed",
    "thin-absences": "nodes catch up over links of 5 Mbit/s without repeated bytes",
    "ap-thin": "hints cross links of 5 Mbit/s without repeated bytes",
    "sick": "one disk, CPU or link at a time is slow or hangs; leaders must leave it",
    "ap-sick": "an ap keyspace; one disk, CPU or link at a time is slow or hangs",
    "bad-day": "thin links, overload, sick nodes, moves and backups at once, in both modes",
    "disk": "slow, stalled, failing and wiped disks, and power loss",
    "restored": "nodes restart on older copies of their data directories",
    "ap-restored": "an ap keyspace; nodes restart on older copies of their data directories",
    "cluster-restored": "all nodes are restored from copies under running watches and locks",
    "cluster-snapshot": "all nodes return to unmarked disk snapshots under running watches",
    "cluster-backup": "a backup is restored into a new cluster under watches and locks",
    "cluster-recovered": "a new cluster is recovered from survivors under watches and locks",
    "keyspace-restored": "single keyspaces are restored under running watches and locks",
    "keyspace-replaced": "restores replace keyspaces under running watches and locks",
    "upgrade": "the cluster version rises from 1 during saga transfers, under all faults",
    "ap-upgrade": "the cluster version rises from 1 under an ap keyspace, under all faults",
    "backup": "backups are taken during saga transfers, under all faults",
    "ap-backup": "backups of an ap keyspace are taken, under all faults",
    "access": "tokens and grants are added and revoked, under all faults",
    "transactions": "transactions, expiry, watches and locks beside sagas, under all faults",
    "transactions-members": "transactions, watches and locks while nodes join and leave",
    "two-phase": "transactions across partitions, with a crash after each kind of entry",
    "two-phase-members": "transactions across partitions during moves, with several workers",
    "two-phase-backup": "transactions across partitions during backups, while disks fill up",
    "two-phase-upgrade": "transactions across partitions while the cluster version rises from 5",
    "two-phase-export": "snapshot scans during transactions across partitions",
    "two-phase-redis": "transactions across partitions, Redis calls and backups on the same keys",
    "whole-reads": "plain reads of many keys meet transactions, elections and late prepares",
    "whole-reads-calm": "plain reads of many keys meet transactions; no read may fail",
    "whole-reads-restored": "plain scans of a bank while all nodes are restored from copies",
    "whole-reads-backup": "plain scans of a bank whose backups are restored into new clusters",
    "whole-reads-replaced": "plain scans of a bank while restores replace its keyspace",
    "history": "revisions, compaction, leases and watches by revision, under all faults",
    "history-full": "a history keyspace; disks fill up and get space again",
    "redis": "Redis calls beside native writes, expiry and backups, under all faults",
    "redis-queue": "Redis lists as job queues, with and without redelivery, under all faults",
    "redis-clocks": "Redis calls with clock drift far beyond the bound, and ReadIndex reads",
    "redis-members": "Redis calls while nodes join, leave and are replaced",
    "redis-full": "Redis calls while disks fill up and get space again",
    "large-redis": "staged Redis writes under crashes, elections, full disks and backups",
    "large-history": "deletes in steps under crashes, elections, full disks and backups",
    "full": "disks fill up and get space again",
    "ap-full": "an ap keyspace; disks fill up and get space again",
    "saga-ids": "clients repeat the IDs of purged sagas while the cluster version rises from 5",
    "saga-outcomes": "clients build on the steps of sagas that conflict, under all faults",
    "saga-upgrade": "clients build on the steps of sagas while the cluster version rises from 5",
    "saga-full": "sagas run while disks fill up and get space again",
    "clocks": "clock drift far beyond the bound, with ReadIndex reads",
    "sessions": "retries with lost responses, evicted sessions and faulty clients",
    "links": "connections break, are refused, or become half-open",
    "stale": "replicas are paused or isolated; tests the age limit of stale reads",
    "pressure": "followers apply entries too slowly; tests backpressure",
    "succession": "stale reads while leaders fail over on slow disks",
    "disk-queue": "every log sync takes longer than the election timeout",
    "sagas": "sagas transfer between accounts in several partitions, under all faults",
    "saga-members": "saga transfers while nodes join, leave and are replaced",
    "aborts": "replica moves are aborted or paused during membership changes",
    "ap-aborts": "aborted and paused replica moves in an ap keyspace with siblings",
    "scans": "scans read several cp partitions of a node at once, under all faults",
    "workers": "transactions, watches and sagas; each start has one to four workers",
    "absences": "nodes miss many writes, and must catch up without a snapshot",
    "discards": "replicas discard their state to make room for snapshots",
    "damage": "cp replicas are damaged, and must be quarantined and rebuilt",
    "damage-members": "cp replicas are damaged while nodes join, leave and are replaced",
    "damage-discards": "damaged replicas must discard their state before they are rebuilt",
    "ap-workers": "an ap keyspace; each start has one to four workers",
    "idle": "requests are so rare that the nodes become quiescent between them",
    "replication": "the replication factor goes from 1 to 3, 5 and 3, under all faults",
    "ap-replication": "an ap keyspace; the replication factor goes from 1 to 3, 5 and 3",
    "replication-members": "random factors during membership changes and aborted moves",
    "ap-replication-members": "an ap keyspace; random factors during membership changes",
    "addresses": "nodes change address, and another cluster takes over the old addresses",
    "replaced": "three nodes permanently lose their disks and are replaced, one at a time",
    "members": "nodes join, leave and are replaced, under all faults",
    SagaRulesRun.profile: "saga protocol only (no nodes); messages lost, delayed or duplicated",
    "forming": "crashes and power loss during cluster bootstrap, then no faults",
    "ap": "an ap keyspace under a mix of all kinds of fault",
    "ap-siblings": "an ap keyspace that keeps concurrent writes as siblings, under all faults",
    "ap-counter": "counters are incremented and deleted, under all faults",
    "ap-set": "members are added to sets and removed, under all faults",
    "ap-counter-members": "counters while nodes join, leave and are replaced",
    "ap-set-members": "sets while nodes join, leave and are replaced",
    "ap-counter-lost": "a lost replica's counters arrive late, during its replacement",
    "ap-siblings-lost": "a lost replica's siblings arrive late, during its replacement",
    "ap-away": "an ap replica has long outages while keys are written and deleted",
    "ap-deleted": "keys are deleted while an ap replica is unreachable and hints are disabled",
    "ap-sagas": "sagas whose last step writes to an ap keyspace, under all faults",
    "ap-members": "an ap keyspace while nodes join, leave and are replaced",
    "ap-sloppy": "nodes hold the writes of a sloppy keyspace during outages and moves",
    "ap-session": "the clients of an ap keyspace share a session that keeps dropping keys",
    "ap-sloppy-session": "like ap-session, while nodes hold the writes of a sloppy keyspace",
    "ap-clocks": "an ap keyspace with clock jumps beyond the allowed skew",
    "ap-periodic": "ap writes are acknowledged before they are durable, on slow disks",
  ]
}
