internal import FaultControl
internal import Glibc
internal import KVBase

/// The machine's real clocks, unaffected by injected faults.
package enum RealClock {
  package static func monotonic() -> UInt64 { read(CLOCK_MONOTONIC) }
  package static func wall() -> UInt64 { read(CLOCK_REALTIME) }

  private static func read(_ clock: clockid_t) -> UInt64 {
    var time = timespec()
    let status = unsafe clock_gettime(clock, &time)
    precondition(status == 0, "clock_gettime failed for clock \(clock): status \(status)")
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }
}

/// Clock faults. They change only the times that the process reads. Timeouts keep their real
/// duration unless `setRate` is called with `scalesWaits`.
extension FaultHandle {
  /// Sets the wall clock's offset from real time, replacing any previous offset.
  package func setWallOffset(milliseconds: Int) {
    change { control.set(FAULT_WALL_OFFSET_NS, signed: Int64(milliseconds) * 1_000_000) }
  }

  /// Makes the wall clock jump back and forth: it is offset by `milliseconds` for one `period`,
  /// then not for the next, and so on.
  package func strobeWall(milliseconds: Int, periodMilliseconds period: Int) {
    change {
      control.set(FAULT_STROBE_OFFSET_NS, signed: Int64(milliseconds) * 1_000_000)
      control[FAULT_STROBE_PERIOD_NS] = UInt64(period) * 1_000_000
    }
  }

  /// Makes the monotonic clocks (`CLOCK_MONOTONIC`, `_RAW`, `_COARSE`, `CLOCK_BOOTTIME`) run faster
  /// by `rate`, or slower if `rate` is negative. The rate must be greater than -1,000,000. The
  /// clocks stay continuous and never go backward.
  ///
  /// - Parameter scalesWaits: If true, the timeouts of `epoll_wait`, `poll` and sleeps are scaled
  ///   too, as on a machine with a faulty oscillator. Otherwise they keep their real duration.
  package func setRate(partsPerMillion rate: Int, scalesWaits: Bool = false) {
    precondition(rate > -1_000_000, "clock rate of \(rate) ppm would stop or reverse the clock")
    change {
      anchor()
      control.set(FAULT_RATE_PPM, signed: Int64(rate))
      control[FAULT_SCALE_WAITS] = scalesWaits ? 1 : 0
    }
  }

  /// Advances the monotonic clocks, as when a suspended machine resumes. For tests: no nemesis
  /// suspends a machine.
  package func jumpMonotonic(milliseconds: Int) {
    precondition(milliseconds >= 0, "monotonic clock can't jump backward: \(milliseconds) ms")
    change {
      let shift = control.signed(FAULT_RATE_SHIFT_NS)
      control.set(FAULT_RATE_SHIFT_NS, signed: shift + Int64(milliseconds) * 1_000_000)
    }
  }

  /// Corrects the wall clock. The monotonic clocks return to their normal rate but keep their
  /// offset.
  package func healClocks() {
    setWallOffset(milliseconds: 0)
    strobeWall(milliseconds: 0, periodMilliseconds: 0)
    setRate(partsPerMillion: 0)
  }

  /// Resets all clocks to real time. Call this only while the node is down, because it may move the
  /// clocks backward. For tests: a run only heals the clocks and never resets them.
  package func resetClocks() {
    healClocks()
    change { control.set(FAULT_RATE_SHIFT_NS, signed: 0) }
  }

  /// Expected current offset of the monotonic clocks from real time, according to the settings.
  package var monotonicOffsetNanoseconds: Int64 {
    let since = Int64(RealClock.monotonic()) - control.signed(FAULT_RATE_ANCHOR_NS)
    let rate = control.signed(FAULT_RATE_PPM)
    return control.signed(FAULT_RATE_SHIFT_NS)
      + (since / 1_000_000 * rate + since % 1_000_000 * rate / 1_000_000)
  }

  /// The last skewed clock values that the process read.
  package var clockReading: ClockReading { ClockReading(control) }

  /// Adds the drift accumulated so far to the monotonic clocks' fixed offset, and measures further
  /// drift from now. This keeps the clocks continuous when the rate changes.
  private func anchor() {
    let shift = monotonicOffsetNanoseconds
    control.set(FAULT_RATE_SHIFT_NS, signed: shift)
    control[FAULT_RATE_ANCHOR_NS] = RealClock.monotonic()
  }

  /// Updates the clock settings under a seqlock. Readers retry if the sequence is odd or has
  /// changed.
  private func change(_ body: () -> Void) {
    changes.withLock { _ in
      control[FAULT_CLOCK_SEQUENCE] += 1
      body()
      let settings = [
        FAULT_WALL_OFFSET_NS, FAULT_STROBE_OFFSET_NS, FAULT_RATE_SHIFT_NS, FAULT_RATE_PPM,
      ]
      control[FAULT_CLOCK_ACTIVE] = settings.contains { control[$0] != 0 } ? 1 : 0
      control[FAULT_CLOCK_SEQUENCE] += 1
    }
  }
}
