internal import Glibc
internal import KVBase

/// How busy the thread is that asks.
struct LoadMeter {
  private var last: (at: Instant, cpu: UInt64)?
  /// Of a thousand parts of the time between the last two measurements, those in which it ran.
  private(set) var load: UInt16 = 0

  mutating func measure(now: Instant) {
    var time = timespec()
    guard unsafe clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time) == 0 else { return }
    let cpu = UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    if let last, now > last.at {
      load = UInt16(min(1000, (cpu - last.cpu) * 1000 / (now - last.at).nanoseconds))
    }
    last = (now, cpu)
  }
}
