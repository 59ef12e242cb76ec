/// The clock and disk of a node's machine. Both survive a crash of the process.
struct SimulatedMachine {
  var clock: SimulatedClock
  var disk: SimulatedDisk
  private let ownDrift: Int64

  init(clock: SimulatedClock, disk: SimulatedDisk) {
    self.clock = clock
    self.disk = disk
    ownDrift = clock.partsPerMillion
  }

  /// Resets the clock to the machine's normal drift after a fault.
  mutating func restoreClockRate(at time: UInt64) {
    clock.setRate(partsPerMillion: ownDrift, at: time)
  }
}
