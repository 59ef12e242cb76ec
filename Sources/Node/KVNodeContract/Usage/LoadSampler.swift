package import KVBase
package import KVWire

/// Keeps a bounded random sample of a node's recent reads and writes.
///
/// Time is divided into periods. A period first keeps every operation. Whenever it is full, it
/// discards a random half of its samples and selects half as many from then on, so each sample
/// represents `weight` operations. The gaps between samples are random, because a fixed gap could
/// always hit the same step of a periodic workload. Operations start the periods, so no timer is
/// needed.
package struct LoadSampler: Sendable {
  private struct Sample {
    let keyspace: KeyspaceID
    let partition: PartitionID
    let isWrite: Bool
    var keyHash: UInt64 = 0
    var prefixCount = 0
    /// It is inline, so that a sample allocates nothing. The size is `UsageReport.keyPrefixBytes`.
    var prefix = InlineArray<128, UInt8>(repeating: 0)

    var load: UsageReport.Load {
      var load = UsageReport.Load(keyspace, partition)
      load.key = Bytes((0..<prefixCount).map { prefix[$0] })
      load.keyHash = keyHash
      return load
    }
  }

  private struct Period {
    var number: UInt64 = 0
    var weight: UInt64 = 1
    var samples: [Sample] = []
  }

  private static var periodLength: TimeAmount { .seconds(2) }
  private static var periodCount: Int { 6 }
  private static var samplesPerPeriod: Int { 512 }
  /// With fewer samples, a key of a uniform workload would look hot by chance. A key whose
  /// samples all have the weight 1 is exempt.
  private static var samplesPerKey: Int { 5 }

  private let start: Instant
  private var periods = [Period](repeating: Period(), count: periodCount)
  private var current = 0
  private var periodEnd = Instant.zero
  /// The number of operations up to and including the next sample.
  private var countdown: UInt64 = 1
  private var random: SeededRandom

  package init(seed: UInt64, now: Instant) {
    random = SeededRandom(seed: seed)
    start = now
  }

  /// Must be called once per operation. If it returns true, pass the operation to `add`.
  package mutating func selects(now: Instant) -> Bool {
    guard countdown > 1, now < periodEnd else {
      drawCountdown(now: now)
      return true
    }
    countdown -= 1
    return false
  }

  private func period(at now: Instant) -> UInt64 {
    (now - start).nanoseconds / Self.periodLength.nanoseconds
  }

  @inline(never) private mutating func drawCountdown(now: Instant) {
    if now >= periodEnd {
      let number = period(at: now)
      current = Int(number % UInt64(Self.periodCount))
      periodEnd = start + Self.periodLength * (number + 1)
      periods[current].number = number
      periods[current].weight = 1
      periods[current].samples.removeAll(keepingCapacity: true)
    }
    countdown = 1 + random.below(2 * periods[current].weight - 1)
  }

  /// `key` is empty for an operation without a single key, such as a scan.
  package mutating func add(
    _ key: Bytes, in keyspace: KeyspaceID, _ partition: PartitionID, isWrite: Bool
  ) {
    var sample = Sample(keyspace: keyspace, partition: partition, isWrite: isWrite)
    sample.prefixCount = min(key.count, UsageReport.keyPrefixBytes)
    for at in 0..<sample.prefixCount { sample.prefix[at] = key[at] }
    if key.count > sample.prefixCount { sample.keyHash = XXH3.hash(key) | 1 }
    periods[current].samples.append(sample)
    while periods[current].samples.count >= Self.samplesPerPeriod {
      var coin = random.fork()
      periods[current].samples.removeAll { _ in coin.chance(1, in: 2) }
      periods[current].weight *= 2
    }
  }

  /// Sums the samples that the caller may see. It takes too long for the event loop.
  /// `others` are the samplers of the other workers, which have started at about the same time.
  package func report(with others: [LoadSampler] = [], now: Instant, _ rights: UsageRights)
    -> UsageReport
  {
    let first = period(at: now) - min(period(at: now), UInt64(Self.periodCount - 1))
    var all = LoadTable()
    for period in periods + others.flatMap(\.periods) where period.number >= first {
      for sample in period.samples {
        let (reads, writes) = sample.isWrite ? (0, period.weight) : (period.weight, 0)
        all.add(sample.load, reads: reads, writes: writes, samples: 1)
      }
    }
    var shown = LoadTable()
    var keys = 0
    for (load, samples) in all.busiestFirst {
      let isReadable = rights.mayRead(load.key, in: load.keyspace)
      guard isReadable || rights.mayMonitor else { continue }
      var name = UsageReport.Load(load.keyspace, load.partition)
      let isCertain = samples >= Self.samplesPerKey || load.reads + load.writes == samples
      if isReadable, isCertain, !load.key.isEmpty, keys < UsageReport.keys {
        name.key = load.key
        name.keyHash = load.keyHash
        keys += 1
      }
      shown.add(name, reads: load.reads, writes: load.writes, samples: samples)
    }
    var report = UsageReport()
    let window = now - (start + Self.periodLength * first)
    report.windowMilliseconds = UInt32(clamping: window.milliseconds)
    report.load = shown.busiestFirst.map(\.load)
    return report
  }
}

/// Sums operations by keyspace, partition and key.
private struct LoadTable {
  private var rows: [(load: UsageReport.Load, samples: Int)] = []
  private var positions: [UsageReport.Load: Int] = [:]

  /// The counts of `name` must be 0.
  mutating func add(_ name: UsageReport.Load, reads: UInt64, writes: UInt64, samples: Int) {
    let at = positions[name] ?? rows.count
    if at == rows.count {
      positions[name] = at
      rows.append((name, 0))
    }
    rows[at].load.reads += reads
    rows[at].load.writes += writes
    rows[at].samples += samples
  }

  var busiestFirst: [(load: UsageReport.Load, samples: Int)] {
    rows.sorted { $0.load.reads + $0.load.writes > $1.load.reads + $1.load.writes }
  }
}
