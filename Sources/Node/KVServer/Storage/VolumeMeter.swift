internal import KVBase
internal import KVFiles
internal import KVNodeContract

/// Schedules the measurements of free disk space, and keeps the latest one for the core.
struct VolumeMeter: Sendable {
  /// Space is measured after this many ticks or bytes of log, so that even the fastest writer uses
  /// little of the reserve before the core reacts. An idle node has a third of the ticks.
  private static let intervalTicks =
    DiskStatus.measurementInterval.milliseconds / NodeConfiguration.tickInterval.milliseconds
  private static let intervalBytes = 4 << 20
  /// The ballast is resized again after this many ticks, in case its allocation failed.
  static let ballastRetryTicks = 1_000

  private(set) var volumes: [Volume]
  private let directory: String
  private var isMeasuring = false
  private var ticks = 0
  private var ticksSinceResize = 0
  private var measuredAtLogBytes = 0
  private var ballastBytes: UInt64?

  /// Measures once, so that a node that starts on a full disk knows it from its first tick.
  init(directory: String) {
    self.directory = directory
    volumes = Self.measure(directory)
  }

  /// Releases the ballast if less than its size is free. Opening the stores writes several files.
  static func makeRoomToStart(in directory: String) {
    let ballast = Ballast(in: directory)
    guard let space = FileSystemSpace(at: directory) else { return }
    if space.freeBytes < ballast.allocatedBytes { ballast.resize(to: 0) }
  }

  /// Returns a blocking job if a measurement is due. The job first gives the ballast the size that
  /// the core has chosen. Its result must be passed to `finished`.
  mutating func tick(logBytes: Int, ballastBytes wanted: UInt64?) -> (@Sendable () -> [Volume])? {
    ticks += 1
    ticksSinceResize += 1
    let isCurrent = wanted == ballastBytes && ticksSinceResize < Self.ballastRetryTicks
    let resized = isCurrent ? nil : wanted
    guard !isMeasuring,
      resized != nil || ticks >= Self.intervalTicks
        || logBytes - measuredAtLogBytes >= Self.intervalBytes
    else { return nil }
    isMeasuring = true
    ticks = 0
    measuredAtLogBytes = logBytes
    ballastBytes = wanted
    if resized != nil { ticksSinceResize = 0 }
    return { [directory] in
      if let resized { Ballast(in: directory).resize(to: resized) }
      return Self.measure(directory)
    }
  }

  mutating func finished(_ measured: [Volume]) {
    isMeasuring = false
    if !measured.isEmpty { volumes = measured }
  }

  private static func measure(_ directory: String) -> [Volume] {
    guard let state = FileSystemSpace(at: directory + "/state") else { return [] }
    let free = state.freeBytes + Ballast(in: directory).allocatedBytes
    var volumes = [Volume(.state, totalBytes: state.totalBytes, freeBytes: free)]
    if let log = FileSystemSpace(at: directory + "/log"), log.device != state.device {
      volumes.append(Volume(.log, totalBytes: log.totalBytes, freeBytes: log.freeBytes))
    }
    return volumes
  }
}
