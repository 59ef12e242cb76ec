internal import JepsenHistory

/// The table that opens a comparison, with one row per metric and one column per keyspace.
///
/// A mark shows a difference between the modes, so it must not depend on the speed of the machine.
/// Slow calls are never marked, and each limit lies far from the figures that a partition causes.
struct ComparisonOverview {
  /// An election or a busy machine costs a few seconds, whereas an isolated side stays near zero.
  private static let minimumAvailability = 0.5
  /// At level quorum, a race can hide an addition from a few reads.
  private static let markedStaleShare = 0.02

  struct Cell {
    var text: String
    /// The counts behind a percentage.
    var detail: String?
    var isMarked = false

    var markedText: String { isMarked ? "✗ " + text : text }
  }

  struct Row {
    var name: String
    var cells: [Cell]
  }

  /// The availability, indexed by entry of `ComparisonAnalysis.sides`.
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
        name: "availability at \(side.name)",
        cells: analysis.cells.map { Self.availability($0[analysis.during][at].calls) })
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
    let stale = record.keyspaces.map(\.staleness.versions).map { missed in
      let count = missed.count { $0 > 0 }
      var cell = Self.cell(count, of: missed.count)
      cell.isMarked = count > 0 && Double(count) >= Self.markedStaleShare * Double(missed.count)
      return cell
    }
    func counts(_ count: (ComparisonAnalysis.Availability) -> Int) -> [Cell] {
      analysis.cells.map { cells in
        let sides = cells[analysis.during].map(\.calls)
        let all = sides.map(\.tried).reduce(0, +)
        guard all > 0 else { return Cell(text: "–") }
        return Cell(text: Numbers.grouped(sides.map(count).reduce(0, +)))
      }
    }
    let latencies = analysis.duringP99.map { Cell(text: $0.map(Numbers.duration) ?? "–") }
    rows =
      availability + Self.puts(record, analysis) + causes.map(row) + [
        Row(name: "stale reads", cells: stale),
        Row(name: "failed calls", cells: counts(\.failed)),
        Row(name: "slow calls (> \(Numbers.slow))", cells: counts(\.slow)),
        Row(name: "p99 latency", cells: latencies),
        Row(name: "time to converge", cells: record.keyspaces.map(Self.convergence)),
      ]
    let period = analysis.phases.count == 1 ? "the whole run" : "the time under faults"
    note =
      "A ✗ marks availability below 50 %, updates lost other than in a race, and 2 % or more stale "
      + "reads. An update reads a set and writes it back with one more element. In a race, two "
      + "updates overlap and the last write erases the other, with or without a fault. "
      + "A stale read misses an earlier update that was not lost. "
      + "Availability is the share of calls that completed, however slowly, "
      + "with equal weight for each second of each client. It leaves out completed calls that "
      + "cross the start or the end of a fault, and shows \"blocked\" if the clients mostly waited "
      + "in those. The figures on calls cover \(period). "
      + "Lost updates and stale reads cover the whole run."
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

  private static func availability(_ calls: ComparisonAnalysis.Availability) -> Cell {
    guard calls.tried > 0 else { return Cell(text: "–") }
    let detail = "\(Numbers.grouped(calls.failed)) of \(Numbers.grouped(calls.tried)) calls failed"
    guard let share = calls.fraction else {
      // No call failed, but none completed within the fault.
      return Cell(text: calls.slow > 0 ? "blocked" : "–", detail: detail, isMarked: calls.slow > 0)
    }
    if calls.isBlocked, share >= minimumAvailability {
      return Cell(text: "blocked", detail: detail, isMarked: true)
    }
    return Cell(text: Numbers.percent(share), detail: detail, isMarked: share < minimumAvailability)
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
