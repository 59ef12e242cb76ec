package import JepsenHistory
internal import KVBase

/// Statistics from a run's history: throughput and latency over time, and the impact of each fault.
package struct RunAnalysis: Sendable {
  /// Statistics for one time interval. A completed operation counts in the interval in which it
  /// ended. Any other operation counts at its `FaultPeriods.Call.time`.
  package struct Slot: Hashable, Sendable {
    package var ok = 0
    package var refused = 0
    package var unknown = 0
    /// Median, 99th percentile and maximum latency of the completed operations, in nanoseconds; 0
    /// if none completed.
    package var median: UInt64 = 0
    package var p99: UInt64 = 0
    package var longest: UInt64 = 0

    package init() {}
  }

  package var slotNanoseconds: UInt64
  package var slots: [Slot]
  package var total = Slot()
  /// Completed operations per second of load.
  package var rate: Double
  /// The impact of each fault, in the order of `RunRecord.faults`.
  package var effects: [FaultEffect]
  package var seconds: Double

  package init(_ run: RunRecord) {
    let inLoad = run.withEnds(run.history.filter { $0.startNanoseconds <= run.loadEndNanoseconds })
    let end = max(run.loadEndNanoseconds, run.faults.map(\.endNanoseconds).max() ?? 0, 1)
    // Divide the run into at most about 300 intervals of a round length.
    var width: UInt64 = 100_000_000
    while end / width > 300 { width *= width.isMultiple(of: 5) && width / 100_000_000 == 2 ? 5 : 2 }
    slotNanoseconds = width
    slots = Array(repeating: Slot(), count: Int((end + width - 1) / width))
    var latencies: [[UInt64]] = Array(repeating: [], count: slots.count)
    var all: [UInt64] = []
    all.reserveCapacity(inLoad.count)
    let periods = FaultPeriods(run.faults)
    for operation in inLoad {
      let call = periods.call(operation)
      let time = operation.isCompleted ? call.end : call.time
      let position = min(slots.count - 1, Int(time / width))
      switch operation.outcome {
      case .ok, .mismatch:
        slots[position].ok += 1
        total.ok += 1
        latencies[position].append(call.latency)
        all.append(call.latency)
      case .refused:
        slots[position].refused += 1
        total.refused += 1
      case .unknown:
        slots[position].unknown += 1
        total.unknown += 1
      }
    }
    for position in slots.indices { slots[position].summarize(&latencies[position]) }
    total.summarize(&all)
    seconds = Double(max(1, run.loadEndNanoseconds)) / 1e9
    rate = Double(total.ok) / seconds
    let service = ThroughputTimeline(inLoad, until: end)
    let timeline = ServiceTimeline(inLoad, run)
    effects = run.faults.map { fault in
      var effect = service.effect(of: fault, among: run.faults)
      effect.availability = timeline.availability(during: FaultPeriods([fault]).intervals)
      return effect
    }
  }
}

extension RunAnalysis.Slot {
  fileprivate mutating func summarize(_ latencies: inout [UInt64]) {
    latencies.sort()
    median = latencies.quantile(0.5) ?? 0
    p99 = latencies.quantile(0.99) ?? 0
    longest = latencies.last ?? 0
  }
}
