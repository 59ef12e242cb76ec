internal import Glibc
internal import JepsenSupport
internal import KVBase

/// Divides time into the part in which the machine stalled a test cluster, and the usable rest.
///
/// The harness counts as part of the cluster, because its proxies are the network.
package struct StallAccount: Sendable {
  /// Measurements over one short interval.
  struct Sample {
    var length: Duration
    /// The longest time for which one thread waited for a CPU or the harness was suspended.
    var longestWait: Duration
    /// The CPU time of the nodes and the harness, divided by the number of cores.
    var usagePerCore: Duration
  }

  /// A wait of this length is close to the election timeout.
  private static let threshold = Duration.milliseconds(200)
  /// The elections that a stall causes take up to this long, so this time is not usable either.
  private static let aftermath = Duration.seconds(1)

  package private(set) var usable = Duration.zero
  package private(set) var stalled = Duration.zero
  private var sinceStall = StallAccount.aftermath

  package static func explanation(_ stalled: Duration) -> String {
    "the machine was too busy to tell (it stalled the cluster for "
      + "\(Tenths.text(stalled / .seconds(1))) s)"
  }

  mutating func add(_ sample: Sample) {
    // Nodes that spin make each other wait. That is their own fault, and must not excuse them.
    let isStall = sample.longestWait >= Self.threshold && sample.usagePerCore < sample.length * 0.75
    if isStall || sinceStall < Self.aftermath {
      stalled += sample.length
    } else {
      usable += sample.length
    }
    sinceStall = isStall ? .zero : sinceStall + sample.length
  }
}

/// Keeps a `StallAccount` from the kernel's scheduler statistics. Without those statistics, it
/// detects only that the harness itself was delayed.
package final class StallMonitor: Sendable {
  private static let interval = Duration.milliseconds(500)

  private let state = Locked(StallAccount())

  package var account: StallAccount { state.withLock { $0 } }

  func add(_ sample: StallAccount.Sample) { state.withLock { $0.add(sample) } }

  /// Samples the harness and the given processes until the task is cancelled.
  func run(processes: () -> [Int32]) async {
    let cores = Self.cores
    var before = Self.threads(of: processes())
    var last = ContinuousClock.now
    while !Task.isCancelled {
      var sample = StallAccount.Sample(length: .zero, longestWait: .zero, usagePerCore: .zero)
      while sample.length < Self.interval, !Task.isCancelled {
        try? await Task.sleep(for: HarnessLimits.poll)
        let gap = ContinuousClock.now - last
        last += gap
        sample.length += gap
        sample.longestWait = max(sample.longestWait, gap - HarnessLimits.poll)
      }
      let after = Self.threads(of: processes())
      for (thread, times) in after {
        let earlier = before[thread] ?? (0, 0)
        sample.usagePerCore += .nanoseconds((times.running - earlier.running) / cores)
        sample.longestWait = max(sample.longestWait, .nanoseconds(times.waiting - earlier.waiting))
      }
      before = after
      add(sample)
    }
  }

  /// Returns the nanoseconds that each thread has spent on a CPU and in the run queue.
  private static func threads(of processes: [Int32]) -> [String: (running: Int, waiting: Int)] {
    var found: [String: (running: Int, waiting: Int)] = [:]
    for folder in (processes + [getpid()]).map({ "/proc/\($0)/task" }) {
      for thread in Scratch.names(in: folder) {
        let fields = Scratch.read("\(folder)/\(thread)/schedstat").split(separator: " ")
        guard fields.count > 1, let running = Int(fields[0]), let waiting = Int(fields[1]) else {
          continue
        }
        found[thread] = (running, waiting)
      }
    }
    return found
  }

  /// The number of cores on which this process may run.
  private static var cores: Int {
    let lines = Scratch.read("/proc/self/status").split(separator: "\n")
    let mask = lines.first { $0.hasPrefix("Cpus_allowed:") }?.drop { $0 != ":" } ?? ""
    let allowed = mask.compactMap(\.hexDigitValue).reduce(0) { $0 + $1.nonzeroBitCount }
    return max(1, min(allowed, sysconf(Int32(_SC_NPROCESSORS_ONLN))))
  }
}
