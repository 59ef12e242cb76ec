internal import KVNodeContract

/// The free space that a simulated disk reports. Writes never fail for lack of it.
struct SimulatedSpace: Sendable {
  private static let totalBytes: UInt64 = 100 << 30

  /// The disk has a default reserve of 1 GiB.
  private(set) var volumes = Self.volumes(freeBytes: 50 << 30)
  private(set) var isFull = false

  /// Uses up a part of the reserve, or all of it.
  mutating func fill(completely: Bool) {
    isFull = true
    volumes = Self.volumes(freeBytes: completely ? 0 : 768 << 20)
  }

  private static func volumes(freeBytes: UInt64) -> [Volume] {
    [Volume(.state, totalBytes: totalBytes, freeBytes: freeBytes)]
  }
}

extension SimulationProfile {
  /// Returns a profile with the same workload in which disks fill up. Unless they do so `alone`,
  /// nodes also crash and leaders change.
  func fillingDisks(as name: String, alone: Bool = false) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.faults = [(.fullDisk, 8)]
    if !alone { profile.faults += [(.crash, 1), (.isolateLeader, 1), (.pause, 1)] }
    return profile
  }
}
