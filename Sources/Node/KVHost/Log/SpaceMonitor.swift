internal import KVBase
internal import KVNodeContract

/// The free space thresholds of one file system.
package struct DiskReserve: Sendable {
  /// The default is a hundredth of the file system within these bounds, which leave room for the
  /// largest compaction. It never exceeds a quarter of the file system.
  private static let defaultBytes: ClosedRange<UInt64> = 1 << 30...8 << 30
  /// Enough for one log segment and one flush of the state.
  private static let largestBallast: UInt64 = 32 << 20

  package let bytes: UInt64
  package let warningBytes: UInt64

  /// A `configured` size of 0 disables all thresholds.
  package init(totalBytes: UInt64, configured: Int?) {
    let share = min(
      max(totalBytes / 100, Self.defaultBytes.lowerBound), Self.defaultBytes.upperBound)
    bytes = configured.map { UInt64(clamping: $0) } ?? min(share, totalBytes / 4)
    warningBytes = bytes == 0 ? 0 : max(bytes + bytes / 2, totalBytes / 20)
  }

  /// The space by which compactions are sized. If the reserve is disabled, the default one still
  /// indicates the size of the disk.
  package static func compactionBytes(totalBytes: UInt64, configured: Int?) -> UInt64 {
    Self(totalBytes: totalBytes, configured: configured == 0 ? nil : configured).bytes
  }

  var ballastBytes: UInt64 { min(bytes / 4, Self.largestBallast) }

  /// A level is left only once a quarter of the reserve is free beyond its threshold. Flushes and
  /// compactions would otherwise switch writes on and off.
  func level(freeBytes: UInt64, after previous: DiskLevel) -> DiskLevel {
    let cautious = level(freeBytes: freeBytes - min(freeBytes, bytes / 4))
    return max(level(freeBytes: freeBytes), min(previous, cautious))
  }

  func catchUpRoom(freeBytes: UInt64) -> CatchUpRoom {
    if freeBytes < bytes / 4 { return .exhausted }
    return freeBytes < bytes / 4 * 3 ? .dropsOnly : .anyPurpose
  }

  private func level(freeBytes: UInt64) -> DiskLevel {
    if freeBytes < bytes / 2 { return .critical }
    if freeBytes < bytes { return .full }
    return freeBytes < warningBytes ? .low : .ample
  }
}

/// Derives the node's `DiskLevel` from the free space of its file systems. The worst one counts.
struct SpaceMonitor: Sendable {
  private let configuredReserve: Int?
  private(set) var level = DiskLevel.ample
  /// The size that the ballast file should have, or `nil` before the first measurement. The ballast
  /// holds a part of the reserve, so that other programs cannot use it.
  private(set) var ballastBytes: UInt64?
  private var volumes: [Volume] = []
  private var stateBytes = 0
  /// The level of each element of `volumes`.
  private var levels: [DiskLevel] = []

  init(_ configuration: NodeConfiguration) { configuredReserve = configuration.diskReserveBytes }

  private func reserve(of volume: Volume) -> DiskReserve {
    DiskReserve(totalBytes: volume.totalBytes, configured: configuredReserve)
  }

  /// Returns the input for the worker, unless the measurement is the same as the last.
  mutating func measured(_ measured: [Volume], stateBytes: Int = 0, _ outputs: inout NodeOutputs)
    -> WorkerInput?
  {
    guard measured != volumes || stateBytes != self.stateBytes else { return nil }
    self.stateBytes = stateBytes
    if measured.count != levels.count { levels = measured.map { _ in .ample } }
    volumes = measured
    var room = CatchUpRoom.anyPurpose
    var reserveBytes = UInt64(0)
    var freeBytes = UInt64(0)
    for (at, volume) in volumes.enumerated() {
      let reserve = reserve(of: volume)
      levels[at] = reserve.level(freeBytes: volume.freeBytes, after: levels[at])
      room = max(room, reserve.catchUpRoom(freeBytes: volume.freeBytes))
      guard volume.contents == .state else { continue }
      reserveBytes = reserve.bytes
      freeBytes = volume.freeBytes
      if levels[at] == .critical { ballastBytes = 0 }
      if levels[at] < .full { ballastBytes = reserve.ballastBytes }
    }
    let worst = levels.max() ?? .ample
    if worst != level {
      level = worst
      let text = alarm?.message ?? "disk space recovered: this node accepts all writes"
      outputs.events.append(.note(level == .ample ? .info : .warning, text))
    }
    return .disk(
      level, room, reserveBytes: reserveBytes, freeBytes: freeBytes,
      stateBytes: UInt64(clamping: stateBytes))
  }

  var alarm: Alarm? {
    guard level > .ample, let at = levels.firstIndex(of: level) else { return nil }
    let volume = volumes[at]
    let values =
      "\(volume.freeBytes >> 20) MiB free for the \(volume.contents == .log ? "log" : "data"), and "
      + "the reserve is \(reserve(of: volume).bytes >> 20) MiB"
    let remedy = DiskStatus.remedy
    guard level >= .full else { return Alarm(.diskLow, "disk space low: \(values); \(remedy)") }
    let resumesAt = (reserve(of: volume).bytes >> 20) * 5 / 4
    let effect = level == .critical ? "stores no new data" : "refuses writes that add data"
    return Alarm(
      .diskFull,
      "disk full: \(values); this node \(effect); writes resume at \(resumesAt) MiB; \(remedy)")
  }
}
