internal import KVBase
internal import KVNodeContract

/// Measures how long work waits for a resource, such as the disk or the CPU.
///
/// Each sample is the mean wait of one second, weighted by time. Calls keep arriving during a wait,
/// so a wait that is a hundred times as long also delays a hundred times as many calls. A second
/// in which the resource was not used gives no sample.
struct WaitMeter: Sendable {
  private static var period: TimeAmount { .seconds(1) }
  private static var sampleCount: Int { 15 }
  /// The number of samples that make up `Waits.recent`, and that must reach `Waits.lasting`.
  private static var recentSamples: Int { 4 }
  private static var lastingSamples: Int { 5 }

  /// The oldest is first.
  private var samples: [TimeAmount] = Array(repeating: .zero, count: WaitMeter.sampleCount)
  /// The same for the last `sampleCount` seconds, with zero for those without a sample. Old stalls
  /// of an idle node must not excuse a slow peer.
  private var seconds: [TimeAmount] = Array(repeating: .zero, count: WaitMeter.sampleCount)
  private var sumOfSquares: Double = 0
  private var usedTime: TimeAmount = .zero
  private var periodEnd: Instant = .zero

  var waits: Waits {
    let descending: [TimeAmount] = samples.sorted(by: >)
    let recent: TimeAmount = samples.suffix(Self.recentSamples).max() ?? .zero
    return Waits(
      lasting: min(recent, descending[Self.lastingSamples - 1]), recent: recent,
      peak: max(recent, seconds.sorted(by: >)[1]))
  }

  /// Records that the resource was in use for `time`, of which `wait` was one uninterrupted wait.
  mutating func add(_ wait: TimeAmount, in time: TimeAmount) {
    sumOfSquares += Double(wait.nanoseconds) * Double(wait.nanoseconds)
    usedTime = usedTime + time
  }

  /// If no wait has ended in this second, the age of the `unfinished` one is the sample.
  mutating func tick(unfinished: Instant? = nil, now: Instant) {
    guard now >= periodEnd else { return }
    periodEnd = now + Self.period
    if usedTime == .zero, let unfinished { add(now - unfinished, in: now - unfinished) }
    let mean = TimeAmount(nanoseconds: UInt64(sumOfSquares / Double(max(1, usedTime.nanoseconds))))
    seconds = seconds.dropFirst() + [mean]
    if usedTime > .zero { samples = samples.dropFirst() + [mean] }
    sumOfSquares = 0
    usedTime = .zero
  }
}

/// Finds the time in which the event loop was due to run but got no CPU, as under a CPU quota.
struct PauseMeter: Sendable {
  private static var workFactor: UInt64 { 4 }

  private(set) var meter: WaitMeter = WaitMeter()
  private var lastTick: (at: Instant, cpuTime: TimeAmount)?

  /// The loop's own work also delays a tick. That is load, which would follow the leaders. If the
  /// loop shares its core, as with the node's other threads, that work takes several times as long.
  mutating func tick(_ gauges: NodeGauges, now: Instant) {
    guard let last = exchange(&lastTick, with: (now, gauges.cpuTime)) else { return }
    let sleep: TimeAmount = gauges.followsSleep ? PauseDetector.longestSleep : .zero
    let due: Instant = last.at + sleep + NodeConfiguration.tickInterval
    // The difference of two instants saturates at zero.
    let work: TimeAmount = (Instant.zero + gauges.cpuTime) - (Instant.zero + last.cpuTime)
    meter.add(now - (due + work * Self.workFactor), in: now - last.at)
    meter.tick(now: now)
  }
}
