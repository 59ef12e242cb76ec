import KVBase

/// The events that the profiles of counters, sets and lost replicas must exercise.
package enum MergeableFeature: String, Sendable {
  case bases = "counters with a base"
  case purges = "purged keys"
  case lateWrites = "late updates and repairs"
  case lateAnswers = "late responses"
  case acceptedWrites = "lost writes that arrived in time"
}

extension SimulationProfile {
  static func mergeable(_ name: String) -> SimulationProfile? {
    switch name {
    case "ap-counter": merging(.counter, as: name)
    case "ap-set": merging(.set, as: name)
    case "ap-counter-members": merging(.counter, as: name).changingMembers(name: name)
    case "ap-set-members": merging(.set, as: name).changingMembers(name: name)
    case "ap-counter-lost": delayingLostRecords(.counter, as: name)
    case "ap-siblings-lost": delayingLostRecords(.siblings, as: name)
    default: nil
    }
  }

  /// Slow disks make the increments of a key overlap, and a crash likely to lose one of them.
  private static func merging(_ policy: ConflictPolicy, as name: String) -> SimulationProfile {
    var profile: SimulationProfile = ap
    profile.name = name
    profile.apSettings = APSettings(conflict: policy)
    // If timestamps are days ahead of the clocks, an idle partition purges only every ten minutes.
    profile.faults.removeAll { $0.kind == .wrongTime }
    profile.faults += [(.crash, 6), (.halves, 4), (.isolate, 4), (.unruly, 3)]
    profile.diskSlowness = 8
    profile.meanGapNanoseconds = 1_000_000_000
    profile.latenessNanoseconds = 3_000_000_000
    return profile
  }

  /// There are no other faults, so that anti-entropy rounds follow each loss at once.
  private static func delayingLostRecords(_ policy: ConflictPolicy, as name: String)
    -> SimulationProfile
  {
    var profile = SimulationProfile(name: name)
      .changingMembers(name: name, nodes: 3)
    profile.apSettings = APSettings(conflict: policy)
    profile.partitions = 2
    profile.delaysLostRecords = true
    return profile
  }

  /// Whether the clients use counters or sets.
  var isMergeable: Bool { apSettings?.conflict.isMergeable == true }

  package var mergeableFeatures: [MergeableFeature] {
    (apSettings?.conflict == .counter ? [.bases] : []) + (isMergeable ? [.purges] : [])
      + (delaysLostRecords ? [.lateWrites, .lateAnswers, .acceptedWrites] : [])
  }
}
