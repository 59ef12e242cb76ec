internal import JepsenHistory
internal import KVBase

/// Availability and latency of each keyspace in a comparison. Results are broken down by phase
/// (before, during or after the faults) and by side (clients of the affected nodes, or of the
/// others). `FaultPeriods` decides the phase of a call that crosses a boundary.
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

  /// The shares of the time under faults in which one side was served. `nil` if it made no calls.
  struct Availability {
    /// Counts the service by any node.
    var clients: Double?
    /// Counts a client as unserved while its own node is down. Only the JSON reports it.
    var nodes: Double?
    /// As `clients`, for the time before the first fault.
    var before: Double?

    /// `clients` as a share of `before`. A slow machine lowers both.
    var relative: Double? {
      guard let before, before > 0 else { return clients }
      return clients.map { $0 / before }
    }
  }

  package struct CallCounts: Hashable, Sendable {
    package fileprivate(set) var tried = 0
    package fileprivate(set) var answered = 0
    /// The number of answered calls that were slow.
    package fileprivate(set) var slow = 0
    private var seconds = 0
    private var sum = 0.0

    var failed: Int { tried - answered }

    /// The share of completed calls, with equal weight for each second of each client. `nil` if
    /// every call was borderline. It depends on how fast calls fail, so only the JSON reports it.
    package var fraction: Double? { seconds == 0 ? nil : sum / Double(seconds) }

    fileprivate mutating func add(secondWith answered: Int, of all: Int) {
      guard all > 0 else { return }
      seconds += 1
      sum += Double(answered) / Double(all)
    }

    fileprivate mutating func add(_ call: FaultPeriods.Call) {
      tried += 1
      answered += call.isCompleted ? 1 : 0
      slow += call.isSlow ? 1 : 0
    }
  }

  package struct Cell: Hashable, Sendable {
    package var reads = CallCounts()
    package var writes = CallCounts()
    /// Reads and writes together.
    package var calls = CallCounts()
    package var median: UInt64 = 0
    package var p99: UInt64 = 0
    fileprivate var latencies: [UInt64] = []
  }

  package let phases: [Phase]
  /// Index in `phases` of the phase during which faults were active. 0 if the run had no faults.
  package let during: Int
  package let sides: [Side]
  /// The measurements, indexed by keyspace, then by entry of `phases`, then by entry of `sides`.
  package let cells: [[[Cell]]]
  /// The p99 latency of the calls that all clients completed in the phase `during`, indexed by
  /// keyspace. `nil` if none completed.
  package let duringP99: [UInt64?]
  /// The recovery times in nanoseconds, indexed by keyspace and then by entry of `sides`. Recovery
  /// lasts from the end of the last fault until throughput reaches 75 % of its normal level. `nil`
  /// if no recovery was observed, and 0 if the run had no faults.
  package let recoveries: [[UInt64?]]
  /// Indexed by keyspace and then by entry of `sides`.
  let timelines: [[ServiceTimeline]]
  /// Indexed like `timelines`.
  let availability: [[Availability]]
  let downtime: Downtime

  package init(_ record: ComparisonRecord) {
    let run = record.run
    let phases = Self.phases(run)
    let sides = Self.sides(run)
    self.phases = phases
    self.sides = sides
    cells = record.keyspaces.map { Self.cells($0.history, record, phases, sides) }
    let during = phases.count / 2
    self.during = during
    duringP99 = cells.map { $0[during].flatMap(\.latencies).sorted().quantile(0.99) }
    let calls = record.keyspaces.map { keyspace in sides.map { record.calls(in: keyspace, at: $0) }
    }
    let downtime = Downtime(run)
    self.downtime = downtime
    let periods = phases[during].intervals.map { $0.clamped(to: 0..<run.loadEndNanoseconds) }
    timelines = calls.map { $0.map { ServiceTimeline($0, run) } }
    availability = timelines.map { sides in
      sides.map {
        Availability(
          clients: $0.availability(during: periods),
          nodes: $0.availability(during: periods, downtime: downtime),
          before: during == 0 ? nil : $0.availability(during: phases[0].intervals))
      }
    }
    recoveries = calls.map { sides in
      sides.map { own in
        guard let last = run.faults.max(by: { $0.endNanoseconds < $1.endNanoseconds }) else {
          return 0
        }
        let service = ThroughputTimeline(own, until: run.loadEndNanoseconds)
        return service.effect(of: last, among: run.faults).recoveryNanoseconds
      }
    }
  }

  private static func phases(_ run: RunRecord) -> [Phase] {
    let during = FaultPeriods(run.faults).intervals
    guard let first = during.first else {
      return [Phase(name: "all the time", intervals: [0..<UInt64.max])]
    }
    let ends = during.map(\.upperBound)
    let next = during.dropFirst().map(\.lowerBound) + [UInt64.max]
    return [
      Phase(name: "before", intervals: [0..<first.lowerBound]),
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

  // MARK: Measurements per phase and side

  private struct Second: Hashable {
    var client: Int
    var number: UInt64
    var phase: Int
    var side: Int
  }

  private static func cells(
    _ history: [HistoryOperation], _ record: ComparisonRecord, _ phases: [Phase], _ sides: [Side]
  ) -> [[Cell]] {
    var cells = phases.map { _ in sides.map { _ in Cell() } }
    var seconds: [Second: (reads: CallCounts, writes: CallCounts)] = [:]
    let periods = FaultPeriods(record.run.faults)
    for operation in record.run.withEnds(history) {
      let call = periods.call(operation)
      let place = record.localNode(of: operation)
      guard let phase = phases.firstIndex(where: { $0.has(call.time) }),
        let side = sides.firstIndex(where: { $0.nodes.contains(place) })
      else { continue }
      let isRead = operation.kind == .read
      if call.isCompleted { cells[phase][side].latencies.append(call.latency) }
      cells[phase][side].calls.add(call)
      if isRead { cells[phase][side].reads.add(call) } else { cells[phase][side].writes.add(call) }
      guard !call.isBorderline else { continue }
      let last = min(call.end, (call.period?.upperBound ?? .max) - 1)
      for number in call.time / 1_000_000_000...last / 1_000_000_000 {
        let second = Second(
          client: record.run.client(of: operation), number: number, phase: phase, side: side)
        var counts = seconds[second] ?? (CallCounts(), CallCounts())
        if isRead { counts.reads.add(call) } else { counts.writes.add(call) }
        seconds[second] = counts
      }
    }
    for (second, (reads, writes)) in seconds {
      let phase = second.phase
      let side = second.side
      cells[phase][side].reads.add(secondWith: reads.answered, of: reads.tried)
      cells[phase][side].writes.add(secondWith: writes.answered, of: writes.tried)
      cells[phase][side].calls.add(
        secondWith: reads.answered + writes.answered, of: reads.tried + writes.tried)
    }
    for phase in cells.indices {
      for side in cells[phase].indices { cells[phase][side].summarize() }
    }
    return cells
  }
}

extension ComparisonAnalysis.Cell {
  fileprivate mutating func summarize() {
    latencies.sort()
    median = latencies.quantile(0.5) ?? 0
    p99 = latencies.quantile(0.99) ?? 0
  }
}
