internal import Glibc
internal import KVBase

/// Measures the CPU utilization of the calling thread.
struct LoadMeter {
  private var last: (at: Instant, cpu: UInt64)?
  /// The thread's CPU utilization between the last two measurements, 0 to 1000.
  private(set) var load: UInt16 = 0

  /// The CPU time that the calling thread has used, or `nil` if the kernel does not report it.
  static func cpuTime() -> TimeAmount? {
    var time = timespec()
    guard unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) == 0 else { return nil }
    return TimeAmount(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
  }

  mutating func measure(now: Instant) {
    guard let cpu: UInt64 = Self.cpuTime()?.nanoseconds else { return }
    if let last, now > last.at {
      load = UInt16(min(1000, (cpu - last.cpu) * 1000 / (now - last.at).nanoseconds))
    }
    last = (now, cpu)
  }
}
