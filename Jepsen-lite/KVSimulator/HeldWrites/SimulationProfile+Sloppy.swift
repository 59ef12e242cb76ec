import KVBase

extension SimulationProfile {
  /// Five nodes hold writes while they are cut off, and while the replicas move. With only two
  /// partitions, a node often has no replica at all.
  static var apSloppy: SimulationProfile {
    var profile = ap.changingMembers(name: "ap-sloppy")
    profile.holdsWrites = true
    profile.partitions = 2
    profile.workers = [1, 1, 2, 3]
    profile.verifyInterval = nil
    profile.faults = [
      (.halves, 6), (.isolateLeader, 3), (.isolate, 3), (.muteLeader, 2), (.oneWay, 2),
      (.unruly, 2), (.pause, 2), (.slowDisk, 3), (.wallJump, 2), (.clockRate, 1),
    ]
    profile.meanGapNanoseconds = 1_100_000_000
    profile.longestFaultNanoseconds = 4_000_000_000
    profile.latenessNanoseconds = 2_000_000_000
    profile.workload.deletesOfTwenty = 4
    return profile
  }

  /// Returns the profile with the keyspace and the moves that the seed selects for `apSloppy`
  /// and `badDay`.
  func varied(by seed: UInt64) -> SimulationProfile {
    var profile = self
    if isBadDay, seed % 2 == 0 { profile.apSettings = APSettings() }
    guard holdsWrites else { return profile }
    switch seed % 5 {
    case 0, 3: profile.factors = seed % 2 == 0 ? [1, 3, 1] : [2, 3, 2]
    case 4:
      profile.interferesWithMoves = true
      profile.interferesWithReplication = true
    default: break
    }
    // A crash or a lost disk may lose the ordinary writes of a periodic keyspace.
    guard seed % 5 != 0 else {
      profile.apSettings = APSettings(isPeriodic: true)
      return profile
    }
    if seed % 3 == 1 { profile.apSettings = APSettings(conflict: .siblings) }
    profile.faults += [
      (.crash, 6), (.crashAll, 1), (.shutdown, 1), (.failedSync, 1), (.wrongTime, 1),
    ]
    return profile
  }
}
