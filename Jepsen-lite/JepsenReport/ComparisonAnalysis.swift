internal import JepsenHistory
internal import KVBase

/// Availability and latency of each keyspace in a comparison. Results are broken down by phase
/// (before, during or after the faults) and by side (clients of the affected nodes, or of the
/// others).
package struct ComparisonAnalysis: Sendable {
  /// One side of a failure, such as one side of a network partition: either the nodes that the
  /// faults targeted, or the other nodes. Each client belongs to the side of its local node.
  package struct Side: Hashable, Sendable {
    package var nodes: [Int]
    /// The node names, such as `n1, n2`.
    package var name: String { nodes.map { "n\($0)" }.joined(separator: ", ") }
  }

  /// A part of the run, such as "before", "during" or "after" the faults. Its intervals are in
  /// nanoseconds since the load started.
  package struct Phase: Hashable, Sendable {
    package var name: String
    package var intervals: [Range<UInt64>]

    func has(_ time: UInt64) -> Bool { intervals.contains { $0.contains(time) } }
  }

  /// Availability, weighted by time. A blocked client attempts few operations, so counting
  /// operations would hide an outage. Instead, every second of every client has equal weight and
  /// contributes the fraction of its operations that completed.
  package struct Availability: Hashable, Sendable {
    package fileprivate(set) var tried = 0
    package fileprivate(set) var answered = 0
    private var seconds = 0
    private var sum = 0.0

    /// The availability from 0 to 1, or `nil` if no operation was attempted.
    package var fraction: Double? { seconds == 0 ? nil : sum / Double(seconds) }

    fileprivate mutating func add(secondWith answered: Int, of all: Int) {
      seconds += 1
      sum += Double(answered) / Double(all)
    }
  }

  package struct Cell: Hashable, Sendable {
    package var reads = Availability()
    package var writes = Availability()
    package var median: UInt64 = 0
    package var p99: UInt64 = 0
    fileprivate var latencies: [UInt64] = []
  }

  package let phases: [Phase]
  package let sides: [Side]
  /// The measurements, indexed by keyspace, then by entry of `phases`, then by entry of `sides`.
  package let cells: [[[Cell]]]
  /// The recovery times in nanoseconds, indexed by keyspace and then by entry of `sides`. Recovery
  /// lasts from the end of the last fault until throughput reaches 75 % of its normal level. `nil`
  /// if no recovery was observed, and 0 if the run had no faults.
  package let recoveries: [[UInt64?]]

  package init(_ record: ComparisonRecord) {
    let run = record.run
    let phases = Self.phases(run)
    let sides = Self.sides(run)
    self.phases = phases
    self.sides = sides
    cells = record.keyspaces.map { Self.cells($0.history, record, phases, sides) }
    recoveries = record.keyspaces.map { keyspace in
      sides.map { side in
        guard let last = run.faults.max(by: { $0.endNanoseconds < $1.endNanoseconds }) else {
          return 0
        }
        let own = keyspace.history.filter { side.nodes.contains(record.localNode(of: $0)) }
        let service = ThroughputTimeline(own, until: run.loadEndNanoseconds)
        return service.effect(of: last, among: run.faults).recoveryNanoseconds
      }
    }
  }

  private static func phases(_ run: RunRecord) -> [Phase] {
    let faults = run.faults.filter { $0.endNanoseconds > $0.startNanoseconds }
      .sorted { $0.startNanoseconds < $1.startNanoseconds }
    guard let first = faults.first else {
      return [Phase(name: "all the time", intervals: [0..<UInt64.max])]
    }
    var during: [Range<UInt64>] = []
    for fault in faults {
      let stretch = fault.startNanoseconds..<fault.endNanoseconds
      if let last = during.last, stretch.lowerBound <= last.upperBound {
        during[during.count - 1] =
          last.lowerBound..<max(last.upperBound, stretch.upperBound)
      } else {
        during.append(stretch)
      }
    }
    let ends = during.map(\.upperBound)
    let next = during.dropFirst().map(\.lowerBound) + [UInt64.max]
    return [
      Phase(name: "before", intervals: [0..<first.startNanoseconds]),
      Phase(name: "during", intervals: during),
      Phase(name: "after", intervals: zip(ends, next).map { $0..<$1 }),
    ]
  }

  /// Splits the nodes into two groups: those that no fault targeted, and the targets. Returns a
  /// single group of all nodes if either would be empty.
  private static func sides(_ run: RunRecord) -> [Side] {
    let all = Array(1...max(1, run.nodes))
    let hit = Set(run.faults.flatMap(\.nodes)).intersection(all)
    guard !hit.isEmpty, hit.count < all.count else { return [Side(nodes: all)] }
    return [Side(nodes: all.filter { !hit.contains($0) }), Side(nodes: hit.sorted())]
  }

  /// Index in `phases` of the phase during which faults were active. 0 if the run had no faults.
  package var during: Int { phases.count == 3 ? 1 : 0 }

  // MARK: Measurements per phase and side

  /// Grace period in nanoseconds. An operation that starts during a failure and completes after it
  /// counts as served during the failure only if it took no longer than this.
  private static let graceNanoseconds: UInt64 = 100_000_000

  private struct Second: Hashable {
    var client: Int
    var number: UInt64
    var phase: Int
    var isRead: Bool
  }

  private static func cells(
    _ history: [HistoryOperation], _ record: ComparisonRecord, _ phases: [Phase], _ sides: [Side]
  ) -> [[Cell]] {
    var cells = phases.map { _ in sides.map { _ in Cell() } }
    var seconds: [Second: (answered: Int, all: Int)] = [:]
    for operation in record.withEnds(history) {
      let start = operation.startNanoseconds
      guard let phase = phases.firstIndex(where: { $0.has(start) }) else { continue }
      let place = record.localNode(of: operation)
      guard let side = sides.firstIndex(where: { $0.nodes.contains(place) }) else { continue }
      let end = operation.endNanoseconds ?? start
      let isRead = operation.kind == .read
      // An operation that blocked until the failure ended does not count as served during it.
      let hasWaited =
        phases.count == 3 && phase == 1 && !phases[phase].has(end) && end - start > graceNanoseconds
      let isAnswered = !hasWaited && (operation.outcome == .ok || operation.outcome == .mismatch)
      if isAnswered { cells[phase][side].latencies.append(end - start) }
      if isRead {
        cells[phase][side].reads.tried += 1
        cells[phase][side].reads.answered += isAnswered ? 1 : 0
      } else {
        cells[phase][side].writes.tried += 1
        cells[phase][side].writes.answered += isAnswered ? 1 : 0
      }
      let last = min(end, intervalEnd(phases[phase], start)) / 1_000_000_000
      for number in start / 1_000_000_000...max(last, start / 1_000_000_000) {
        let second = Second(
          client: record.client(of: operation), number: number, phase: phase, isRead: isRead)
        seconds[second, default: (0, 0)].all += 1
        seconds[second, default: (0, 0)].answered += isAnswered ? 1 : 0
      }
    }
    for (second, count) in seconds {
      let place = ComparisonRecord.localNode(of: second.client, record.run.nodes)
      guard let side = sides.firstIndex(where: { $0.nodes.contains(place) }) else { continue }
      if second.isRead {
        cells[second.phase][side].reads.add(secondWith: count.answered, of: count.all)
      } else {
        cells[second.phase][side].writes.add(secondWith: count.answered, of: count.all)
      }
    }
    for phase in cells.indices {
      for side in cells[phase].indices { cells[phase][side].summarize() }
    }
    return cells
  }

  /// Returns the last instant of the phase's interval that contains `time`.
  private static func intervalEnd(_ phase: Phase, _ time: UInt64) -> UInt64 {
    phase.intervals.first { $0.contains(time) }.map { $0.upperBound - 1 } ?? time
  }
}

extension ComparisonAnalysis.Cell {
  fileprivate mutating func summarize() {
    latencies.sort()
    median = latencies.quantile(0.5) ?? 0
    p99 = latencies.quantile(0.99) ?? 0
    latencies = []
  }
}
