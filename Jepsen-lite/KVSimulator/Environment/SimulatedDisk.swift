import KVBase

/// Disk activity counters, which show whether the injected faults took effect.
package struct DiskCounts: Sendable, Hashable {
  package var syncs: UInt64 = 0
  package var slowSyncs: UInt64 = 0
  package var failedSyncs: UInt64 = 0
  package var flushes: UInt64 = 0
  /// Number of power losses that destroyed unsynced log data. `batchesKept` counts those in which
  /// all unsynced data survived.
  package var batchesLost: UInt64 = 0
  package var batchesKept: UInt64 = 0
  package var bytesLost: UInt64 = 0
  package var stateBatchesLost: UInt64 = 0
}

/// Models the latency and the faults of a node's disk.
struct SimulatedDisk {
  var random: SeededRandom
  /// Latency multiplier; 1 is a healthy disk.
  var slowness: UInt64 = 1
  /// Delay before each sync, which models other writes queued on the device.
  var queueNanoseconds: UInt64 = 0
  /// If this is above 1, only every such sync has that delay.
  var queueOneIn: UInt64 = 1
  /// New disk operations are stalled until this time.
  var stuckUntil: UInt64 = 0
  /// Whether the next sync fails.
  var failsNextSync = false
  /// Whether the state store is behind with its writes and reports backpressure.
  var isStoreBehind = false
  var space = SimulatedSpace()
  var counts = DiskCounts()

  init(random: SeededRandom) {
    self.random = random
  }

  /// Returns the completion time of a sync that starts at `time`.
  mutating func syncEnds(_ time: UInt64) -> UInt64 {
    counts.syncs += 1
    let draw = random.next()
    var latency = 100_000 + draw & 0x7_FFFF
    if (draw >> 32) & 0x7F == 0 { latency += 5_000_000 + (draw >> 40) & 0x7F_FFFF }
    let queue: UInt64 = counts.syncs % queueOneIn == 0 ? queueNanoseconds : 0
    if slowness > 1 || queue > 0 || stuckUntil > time { counts.slowSyncs += 1 }
    return max(time, stuckUntil) + queue + latency * slowness
  }

  mutating func flushEnds(_ time: UInt64) -> UInt64 {
    counts.flushes += 1
    return max(time, stuckUntil) + (500_000 + random.below(5_000_000)) * slowness
  }

  /// Returns the completion time of a lookup for entries that wait to be applied. One in 64 is very
  /// slow, so that the replica can change in the meantime.
  mutating func lookupEnds(_ time: UInt64) -> UInt64 {
    readEnds(time) + (random.chance(1, in: 64) ? random.below(20_000_000) : 0)
  }

  /// Returns the completion time of a file read that starts at `time`.
  mutating func readEnds(_ time: UInt64) -> UInt64 {
    max(time, stuckUntil) + (50_000 + random.below(500_000)) * slowness
  }
}
