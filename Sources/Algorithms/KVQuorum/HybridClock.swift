package import KVBase

/// A node's hybrid logical clock (Kulkarni et al., "Logical Physical Clocks", 2014), which gives
/// the times of versions in the ap plane. Milliseconds of the physical clock come with each call.
///
/// **No time is given twice, whatever physical clocks do.** A time is given only up to a *ceiling*
/// that is in the node's log: a node that starts again begins at the ceiling that it finds there,
/// above all that it gave before. The ceiling is raised ahead of use, so that a write rarely waits
/// for it.
package struct HybridClock: Sendable {
  /// How far the ceiling is ahead when it is written. The next is due when half of that is used.
  private static let leadMilliseconds: UInt64 = 1000
  /// A clock that nobody used for this long writes no ceilings: an idle node leaves its disk alone.
  private static let idleMilliseconds: UInt64 = 60_000

  /// At or above everything read, observed and given.
  package private(set) var time: HybridTime
  private var ceiling: HybridTime
  /// On its way to the log.
  private var raising: HybridTime?
  /// What it began with, until the physical clock is near that.
  private var start: HybridTime?

  /// Whether the physical clock raises this one. Not while it may be far ahead of the others',
  /// since this clock never falls; what they say still does.
  package var followsPhysical = true

  #if PlantedFaults
    private var plantedFault: PlantedFault?

    /// Right after a start.
    package mutating func plant(_ fault: PlantedFault) {
      plantedFault = fault
      if fault == .versionGivenAgain { time = .zero }
    }
  #endif

  /// After a start. `ceiling`: the highest in the log; `latest`: the latest time of anything that
  /// the node holds.
  package init(ceiling: HybridTime, latest: HybridTime) {
    time = max(ceiling, latest)
    self.ceiling = ceiling
    start = time
  }

  /// What a replica's mark may be: no version at or below it will be given, not even after a crash.
  package var mark: HybridTime { min(time, ceiling) }

  /// A clock or version of somebody else. False where it is more than
  /// `Limits.clockAheadMilliseconds` ahead of the physical clock: refuse what came with it, and
  /// nothing has changed.
  package mutating func observe(_ other: HybridTime, physical: UInt64) -> Bool {
    guard other <= latestAccepted(physical) else { return false }
    time = max(time, other)
    return true
  }

  /// The time to tell others: never falls, not below a physical clock that is followed.
  package mutating func read(physical: UInt64) -> HybridTime {
    time = current(physical: physical)
    return time
  }

  /// The time that others are told without need: an idle clock stays idle.
  package func current(physical: UInt64) -> HybridTime {
    followsPhysical ? max(time, HybridTime(milliseconds: physical)) : time
  }

  /// A time for a new version: above everything read, observed and given. `nil` where it would pass
  /// the ceiling, or be too far ahead for others to accept it. After a start that is judged with
  /// half the bound: the others' physical clocks may be behind this one.
  package mutating func give(physical: UInt64) -> HybridTime? {
    let next = read(physical: physical).next
    #if PlantedFaults
      if plantedFault == .versionGivenAgain {
        time = next
        return next
      }
    #endif
    if let start {
      let near = HybridTime(milliseconds: physical)
        .adding(milliseconds: Limits.clockAheadMilliseconds / 2)
      guard start <= near else { return nil }
      self.start = nil
    }
    guard next > time, next <= ceiling, next <= latestAccepted(physical) else { return nil }
    time = next
    return next
  }

  private func latestAccepted(_ physical: UInt64) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .futureClockAccepted { return HybridTime(.max) }
    #endif
    return HybridTime(milliseconds: physical).adding(milliseconds: Limits.clockAheadMilliseconds)
  }

  // MARK: The ceiling

  /// The ceiling to write to the log now, if any; `ceilingDurable` says that it is there. There is
  /// one on its way at a time, unless the clock has passed it: then it may never arrive.
  package mutating func ceilingDue(physical: UInt64) -> HybridTime? {
    let latest = current(physical: physical)
    guard raising ?? .zero < latest, time.adding(milliseconds: Self.idleMilliseconds) >= latest,
      ceiling < latest.adding(milliseconds: Self.leadMilliseconds / 2)
    else { return nil }
    raising = latest.adding(milliseconds: Self.leadMilliseconds)
    return raising
  }

  package mutating func ceilingDurable(_ ceiling: HybridTime) {
    self.ceiling = max(self.ceiling, ceiling)
    if let raising, raising <= ceiling { self.raising = nil }
  }
}
