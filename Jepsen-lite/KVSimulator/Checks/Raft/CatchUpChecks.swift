internal import KVBase
internal import KVNodeContract

/// Checks the cost of the catch-ups of one process.
struct CatchUpChecks {
  /// A lost message can cause a second snapshot, but not a series.
  private static let mostAttempts: Int = 4

  /// The snapshots that each replica has started in one term without applying an entry in between.
  /// Used only for lookups.
  private var attempts: [GroupID: (count: Int, term: UInt64)] = [:]

  mutating func applied(in group: GroupID) { if !attempts.isEmpty { attempts[group] = nil } }

  /// Describes why the snapshot that a replica starts to receive is wasteful, if it is.
  mutating func beganSnapshot(of group: GroupID, _ world: World) -> String? {
    let profile = world.options.profile
    guard profile.logKeepBytes != nil else {
      return "receives a snapshot of \(group), although the missed entries were cheaper"
    }
    // A full disk declines the entries that follow a snapshot.
    guard !profile.faults.contains(where: { $0.kind == .fullDisk }),
      let term = world.leader(of: Int(group.rawValue))?.term
    else { return nil }
    let count = attempts[group].map { $0.term == term ? $0.count + 1 : 1 } ?? 1
    attempts[group] = (count, term)
    guard count > Self.mostAttempts else { return nil }
    return "has started \(count) snapshots of \(group) in term \(term) without catching up"
  }
}

extension SimulationProfile {
  /// Nodes miss far more than their recent entries, but less than the size of their replicas.
  static var absences: SimulationProfile {
    var profile = SimulationProfile(
      name: "absences", faults: [(.crash, 3), (.shutdown, 3), (.isolate, 2), (.crashLeader, 3)])
    profile.longestFaultNanoseconds = 8_000_000_000
    profile.meanGapNanoseconds = 3_000_000_000
    profile.flushBytes = 16 << 10
    profile.logKeepBytes = nil
    profile.reportedReplicaBytes = 1 << 30
    return profile
  }

  /// No disk has room for a second copy of a replica, and snapshots are slow.
  static var discards: SimulationProfile {
    var profile = snapshot
    profile.name = "discards"
    profile.reportedReplicaBytes = 50 << 30
    profile.snapshotStepNanoseconds = 30_000_000
    return profile
  }

  var diskUsage: DiskUsage {
    var usage = DiskUsage()
    guard reportedReplicaBytes > 0 else { return usage }
    usage.replicas = GroupSizes(Array(repeating: reportedReplicaBytes, count: partitions))
    return usage
  }
}
