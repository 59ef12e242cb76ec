internal import JepsenHistory

/// The table that opens a comparison, with one row per metric and one column per keyspace.
///
/// A marked figure shows a difference between the modes, and must not depend on the machine.
/// Slow calls are never marked, and each limit lies far from the figures that a partition causes.
struct ComparisonOverview {
  /// An election or a busy machine costs a few seconds, whereas an isolated side stays near zero.
  static let minimumAvailability = 0.5
  /// At level one, replica lag makes a few reads stale even without a fault.
  private static let markedStaleShare = 0.02

  struct Cell {
    var text: String
    /// The counts behind a percentage.
    var detail: String?
    var isMarked = false

    var markedText: String { isMarked ? "✗ " + text : text }
  }

  struct Row {
    /// Indented if the row qualifies the one above it.
    var name: String
    var cells: [Cell]
  }

  /// Indexed by entry of `ComparisonAnalysis.sides`.
  let availability: [Row]
  /// The updates that were lost to the fault.
  let lost: Row
  /// The causes of lost updates that have a row. Replica lag has one only if it lost an update.
  let causes: [Guarantees.LossCause]
  let rows: [Row]
  /// Explains the period and the data of each row.
  let note: String

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    availability = analysis.sides.enumerated().map { at, side in
      Row(
        name: "availability at \(side.name)", cells: analysis.availability.map { Self.cell($0[at]) }
      )
    }
    let losses = record.keyspaces.map { LossCounts($0.additions, record.run.faults) }
    func row(of cause: Guarantees.LossCause) -> Row {
      Row(
        name: "updates lost \(cause.label)",
        cells: zip(record.keyspaces, losses).map { keyspace, counts in
          var cell = Self.cell(counts[cause], of: keyspace.additions.acknowledged)
          cell.isMarked = counts[cause] > 0 && (cause != .race || !keyspace.lastWriteWins)
          return cell
        })
    }
    lost = row(of: .fault)
    causes = losses.contains { $0[.lag] > 0 } ? [.fault, .lag, .race] : [.fault, .race]
    let slow = analysis.cells.map { cells in
      let sides = cells[analysis.during].map(\.calls)
      guard sides.contains(where: { $0.tried > 0 }) else { return Cell(text: "–") }
      return Cell(text: Numbers.grouped(sides.map(\.slow).reduce(0, +)))
    }
    let latencies = analysis.duringP99.map { Cell(text: $0.map(Numbers.duration) ?? "–") }
    let service = availability + Self.puts(record, analysis)
    rows =
      Self.linearizability(record.keyspaces) + service + causes.map(row) + [
        Row(
          name: "increments lost",
          cells: record.keyspaces.map { Self.increments($0, record.run.faults) }),
        Row(name: "stale reads", cells: record.keyspaces.map(Self.staleness)),
        Row(name: "slow calls (> \(Numbers.slow))", cells: slow),
        Row(name: "p99 latency", cells: latencies),
        Row(name: "time to converge", cells: record.keyspaces.map(Self.convergence)),
      ]
    note = Self.note(analysis)
  }

  private static func note(_ analysis: ComparisonAnalysis) -> String {
    let period = analysis.phases.count == 1 ? "the whole run" : "the time under faults"
    let failover =
      analysis.downtime.nodes.isEmpty
      ? "" : "Other nodes may serve the clients of a dead or paused node. "
    return """
      A run is linearizable if its calls behaved as if on a single copy of the data. \
      A register is read or written in one call. \
      An update adds an element to a set. Unless the keyspace is mergeable, it reads the set and \
      writes it back. If the last write wins, so does an increment of a counter. \
      In a race, two of them overlap and the last write erases the other, with or without a fault. \
      A stale read misses an acknowledged update that was not in a race. \
      \(ComparisonNarrative.availability) \(failover)\
      Availability, slow calls and latency cover \(period). \
      A ✗ marks a "no", less than half of the availability before the fault, 2 % or more stale \
      reads, and losses that races do not explain.
      """
  }

  private static func linearizability(_ keyspaces: [ComparedKeyspace]) -> [Row] {
    func row(_ name: String, _ answers: [Linearizability.Answer?]) -> Row {
      Row(name: name, cells: answers.map { Cell(text: $0?.rawValue ?? "–", isMarked: $0 == .no) })
    }
    // Races break the sets of a last-write-wins keyspace even if each get and put is linearizable.
    return [
      row("linearizable", keyspaces.map(\.linearizability.overall)),
      row("  registers alone", keyspaces.map(\.linearizability.registers)),
    ]
  }

  private static func increments(_ keyspace: ComparedKeyspace, _ faults: [FaultRecord]) -> Cell {
    let losses = LossCounts(keyspace.increments, faults)
    var cell = cell(losses.total, of: keyspace.increments.acknowledged)
    cell.isMarked = losses.total > (keyspace.lastWriteWins ? losses[.race] : 0)
    return cell
  }

  private static func staleness(_ keyspace: ComparedKeyspace) -> Cell {
    let reads: Int = keyspace.staleness.versions.count
    let count: Int = keyspace.staleness.staleReads
    var cell = cell(count, of: reads)
    cell.isMarked = count > 0 && Double(count) >= markedStaleShare * Double(reads)
    return cell
  }

  /// Returns the rows that set a sloppy keyspace apart, because reads and updates need a replica.
  private static func puts(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) -> [Row] {
    guard !record.run.heldWrites.isEmpty else { return [] }
    return analysis.sides.map { side in
      let cells = record.keyspaces.map { keyspace in
        let puts = keyspace.history.filter { call in
          call.kind == .write && side.nodes.contains(record.localNode(of: call))
            && record.run.faults.contains {
              ($0.startNanoseconds..<$0.endNanoseconds).contains(call.startNanoseconds)
            }
        }
        return cell(puts.count { !$0.isCompleted }, of: puts.count)
      }
      return Row(name: "failed puts at \(side.name)", cells: cells)
    }
  }

  private static func cell(_ availability: ComparisonAnalysis.Availability) -> Cell {
    guard let share = availability.clients, let relative = availability.relative else {
      return Cell(text: "–")
    }
    return Cell(text: Numbers.percent(share), isMarked: relative < minimumAvailability)
  }

  private static func cell(_ count: Int, of all: Int) -> Cell {
    guard all > 0 else { return Cell(text: "–") }
    guard count > 0 else { return Cell(text: "none") }
    return Cell(
      text: Numbers.percent(Double(count) / Double(all)),
      detail: "\(Numbers.grouped(count)) of \(Numbers.grouped(all))")
  }

  private static func convergence(_ keyspace: ComparedKeyspace) -> Cell {
    if let time = keyspace.convergenceNanoseconds { return Cell(text: Numbers.duration(time)) }
    return keyspace.probeRecords > 0 ? Cell(text: "timed out", isMarked: true) : Cell(text: "–")
  }
}
