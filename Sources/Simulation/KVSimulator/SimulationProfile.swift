package import KVBase
import KVNodeCore

/// What a run is made of, but for its seed.
package struct SimulationProfile: Sendable {
  package var name: String
  package var nodes = 3
  /// Nodes join, leave and are replaced: those beyond the first three come later.
  package var changesMembers = false
  /// With `changesMembers`: this one change is made instead of random ones.
  var onlyChange: MoveScenario?
  /// With `changesMembers`: see `MoveInterference`.
  package var interferesWithMoves = false
  /// Nodes move to other addresses, and nodes of another cluster take the old ones.
  var changesAddresses = false
  package var partitions = 4
  package var workload = Workload()
  /// The clients' keyspace is ap, with these settings; `nil`: it is cp.
  package var quorum: QuorumSettings?
  package var faults: [(kind: FaultKind, weight: UInt64)] = []
  package var meanGapNanoseconds: UInt64 = 900_000_000
  package var longestFaultNanoseconds: UInt64 = 3_000_000_000
  /// When faults begin and end; `nil`: from the time when the cluster serves to the end of the
  /// load.
  package var faultSpan: Range<UInt64>?
  /// After `faultSpan` until every node knows its cluster, where that is held against the clock.
  package var formsWithinNanoseconds: UInt64?
  /// How far a clock's rate may be off. The lease's margin allows 45,000 on both sides.
  package var clockBoundPartsPerMillion = 45_000
  package var reads = Reads.mixed
  /// Log bytes between two flushes, and kept for followers: small, so that snapshots happen.
  package var flushBytes = 4 << 10
  package var logKeepBytes = 16 << 10
  package var hintKeepBytes = Limits.hintBytes
  package var segmentBytes = 8 << 10
  /// What a follower may have to apply before it takes no more entries.
  package var backlogBytes = Limits.backlogBytes
  package var snapshotChunkBytes = 512

  /// Small ones make replicas read entries back, and send them one by one.
  package var buffers = Buffers.mixed

  /// Sessions of a group: few, and they are evicted all the time.
  package var sessionsPerGroup = Limits.sessionsPerGroup
  /// Clients now and then end their sessions, and go on.
  package var clientsLeave = false
  /// Beside clients comes a program that numbers its commands wrongly: see `Misuse`.
  package var clientsMisuse = false
  /// By client, in turn: how far its machine's clock is ahead, in milliseconds.
  package var clientClocksAhead: [Int64] = [0]

  /// How slow disks are when nothing is wrong with them; 1: good ones.
  package var diskSlowness: UInt64 = 1
  /// What a sync waits for before it begins, always.
  package var diskQueueNanoseconds: UInt64 = 0
  /// How late a frame is that an unruly link lets others overtake.
  package var latenessNanoseconds: UInt64 = 50_000_000

  package enum Buffers: Sendable { case mixed, tiny }
  package enum Reads: Sendable { case readIndex, lease, mixed }

  /// Those that the cluster is formed of.
  var formingNodes: Int {
    if let onlyChange { return onlyChange.addsNode ? nodes - 1 : nodes }
    return changesMembers ? min(3, nodes) : nodes
  }
  /// The meta group and the partitions.
  package var groups: Int { partitions + 1 }

  package init(name: String, faults: [(kind: FaultKind, weight: UInt64)] = []) {
    self.name = name
    self.faults = faults
  }
}

extension SimulationProfile {
  /// Everything.
  package static var cp: SimulationProfile {
    SimulationProfile(
      name: "cp",
      faults: FaultKind.allCases.filter { $0 != .restore }.map { kind in
        switch kind {
        case .isolateLeader, .crash, .crashLeader, .pauseLeader, .unruly: (kind, 3)
        case .crashAll, .crashMajority: (kind, 1)
        default: (kind, 2)
        }
      })
  }

  /// Transfers between a few accounts, under everything.
  package static var sagas: SimulationProfile {
    var profile = cp
    profile.name = "sagas"
    profile.workload.sagasOfTwenty = 4
    return profile
  }

  /// An ap keyspace under everything.
  package static var ap: SimulationProfile {
    var profile = cp
    profile.name = "ap"
    profile.quorum = QuorumSettings()
    // They are muted at a commit, and nothing is written to the groups here.
    profile.faults.removeAll { $0.kind == .muteNewLeaders }
    profile.meanGapNanoseconds = 600_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// The same, and sagas that write there once they are past their pivot.
  package static var apSagas: SimulationProfile {
    var profile = ap
    profile.name = "ap-sagas"
    profile.workload.sagasOfTwenty = 5
    return profile
  }

  /// The same, where concurrent writes are all kept.
  package static var apSiblings: SimulationProfile {
    var profile = ap
    profile.name = "ap-siblings"
    profile.quorum = QuorumSettings(conflict: .siblings)
    return profile
  }

  /// One replica long away while keys are deleted, and messages that come seconds late.
  package static var apAway: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-away",
      faults: [
        (.crash, 6), (.isolate, 6), (.pause, 4), (.unruly, 5), (.slowLinks, 4), (.oneWay, 3),
        (.slowDisk, 2),
      ])
    profile.quorum = QuorumSettings()
    profile.meanGapNanoseconds = 2_000_000_000
    profile.longestFaultNanoseconds = 8_000_000_000
    profile.latenessNanoseconds = 4_000_000_000
    profile.workload.deletesOfTwenty = 6
    return profile
  }

  /// A deleted key must stay deleted, in short runs of few keys: a replica is away while they are
  /// deleted, what it is owed is forgotten, and the others forget deletions as soon as they may.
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

  /// Writes that are acknowledged before they are durable, on slow disks. Nothing crashes: that may
  /// lose them.
  package static var apPeriodic: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-periodic",
      faults: [
        (.slowDisk, 6), (.pause, 4), (.isolate, 3), (.slowLinks, 3), (.breakConnections, 3),
        (.halves, 2), (.unruly, 2),
      ])
    profile.quorum = QuorumSettings(isPeriodic: true)
    profile.diskSlowness = 20
    profile.meanGapNanoseconds = 700_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Clocks that run fast and slow, and jump beyond what versions may be given by.
  package static var apClocks: SimulationProfile {
    var profile = SimulationProfile(
      name: "ap-clocks",
      faults: [
        (.wallJump, 8), (.clockRate, 4), (.crash, 4), (.isolate, 3), (.pause, 3), (.halves, 2),
        (.slowDisk, 2),
      ])
    profile.quorum = QuorumSettings()
    profile.meanGapNanoseconds = 500_000_000
    profile.longestFaultNanoseconds = 1_500_000_000
    return profile
  }

  /// Elections and crashes over slow disks: what a vote that was not durable would break.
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

  /// Leaders that get one old entry through and then no more, as in figure 8 of the Raft paper.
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

  /// Leaders cut off or asleep while others take over; reads by lease, clocks within the bound.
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

  /// Followers that fall behind what the log keeps, and clients that try again.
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

  /// Clocks far beyond the bound, and reads that don't rely on them.
  package static var clocks: SimulationProfile {
    var profile = SimulationProfile(
      name: "clocks",
      faults: [
        (.clockRate, 8), (.wallJump, 6), (.pause, 3), (.pauseLeader, 3), (.isolateLeader, 3),
        (.crashLeader, 1),
      ])
    profile.clockBoundPartsPerMillion = 500_000
    profile.reads = .readIndex
    return profile
  }

  /// Answers that get lost, so that clients try again what was done already, and partitions that
  /// keep too few sessions for the clients, whose clocks are wrong.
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

  /// A new cluster whose nodes crash, lose power and start again in its first two seconds, and are
  /// then left alone: it must be formed.
  package static var forming: SimulationProfile {
    var profile = SimulationProfile(
      name: "forming",
      faults: [(.crash, 4), (.crashMajority, 3), (.crashAll, 5), (.pause, 1)])
    profile.faultSpan = 10_000_000..<2_000_000_000
    profile.meanGapNanoseconds = 130_000_000
    profile.longestFaultNanoseconds = 80_000_000
    // So that it takes about as long to form a cluster as from one crash to the next.
    profile.diskSlowness = 100
    profile.formsWithinNanoseconds = 4_000_000_000
    return profile
  }

  /// Reads that any replica may serve, of replicas that sleep and of such as hear little.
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

  /// State stores that can't keep up, for longer than followers take entries without applying any.
  package static var pressure: SimulationProfile {
    var profile = SimulationProfile(
      name: "pressure",
      faults: [(.storePressure, 8), (.crash, 1), (.isolateLeader, 1), (.slowDisk, 1), (.pause, 1)])
    profile.backlogBytes = 2 << 10
    profile.longestFaultNanoseconds = 6_000_000_000
    profile.workload.meanPause = 30_000_000
    return profile
  }

  /// Leaders that end over slow disks: what a new one says before it has committed anything.
  package static var succession: SimulationProfile {
    var profile = SimulationProfile(
      name: "succession", faults: [(.crashLeader, 8), (.isolateLeader, 4), (.pauseLeader, 2)])
    profile.diskSlowness = 150
    profile.workload.staleOfTen = 7
    profile.meanGapNanoseconds = 600_000_000
    profile.longestFaultNanoseconds = 900_000_000
    return profile
  }

  /// Every sync takes longer than an election time-out: so long a candidate waits for votes, and it
  /// must not have left the term by then. No other fault: the first elections show it.
  package static var diskQueue: SimulationProfile {
    var profile = SimulationProfile(name: "disk-queue")
    profile.diskQueueNanoseconds = 650_000_000
    profile.flushBytes = 1 << 10
    profile.logKeepBytes = 2 << 10
    profile.segmentBytes = 2 << 10
    return profile
  }

  /// Connections that end in every way: refused, broken, given up, or without a word.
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
