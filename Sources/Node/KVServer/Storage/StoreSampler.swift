internal import KVLog

/// Keeps the gauges of the log and of the state store that every tick passes to the core. They
/// change quickly only while the node writes, so an idle node reads them less often.
struct StoreSampler {
  /// The gauges are read on each of this many ticks after a log write, and then once in this many.
  static let idleTicks = 10

  var log: LogStatistics
  var isUnderPressure = false
  private var ticksSinceWrite = 0

  init(log: LogStatistics) { self.log = log }

  mutating func logWritten() { ticksSinceWrite = 0 }

  /// Returns whether the gauges must be read on this tick. Under pressure they always are, because
  /// writes wait for it to end.
  mutating func tick() -> Bool {
    ticksSinceWrite += 1
    return isUnderPressure || ticksSinceWrite < Self.idleTicks
      || ticksSinceWrite.isMultiple(of: Self.idleTicks)
  }
}
