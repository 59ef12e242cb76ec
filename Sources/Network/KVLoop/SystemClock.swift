internal import Glibc
package import KVBase

/// Reads the system clocks. The deterministic state machines never read a clock themselves; they
/// receive these values as inputs.
package enum SystemClock {
  /// Returns monotonic time that keeps advancing while the machine is suspended, so that leases
  /// expire during a long suspend.
  package static func instant() -> Instant {
    Instant(nanoseconds: read(CLOCK_BOOTTIME))
  }

  /// Returns wall-clock time in milliseconds since 1970. It may jump forward or backward.
  package static func wallMilliseconds() -> UInt64 { read(CLOCK_REALTIME) / 1_000_000 }

  package static func now() -> Now {
    Now(instant: instant(), wallMilliseconds: wallMilliseconds())
  }

  /// Returns the CPU time that the calling thread has used.
  static func threadNanoseconds() -> UInt64 { read(CLOCK_THREAD_CPUTIME_ID) }

  private static func read(_ clock: clockid_t) -> UInt64 {
    var time = timespec()
    let status = unsafe clock_gettime(clock, &time)
    precondition(status == 0, "clock_gettime returned \(status) for clock \(clock)")
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }
}
