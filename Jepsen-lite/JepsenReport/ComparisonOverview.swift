internal import JepsenHistory

/// The table that opens a comparison, with one row per metric and one column per keyspace.
struct ComparisonOverview {
  struct Cell {
    var text: String
    /// The counts behind a percentage.
    var detail: String?
    /// The share of the calls, updates or reads that were harmed, from 0 to 1.
    var harm = 0.0

    /// Whether to highlight the cell. A few calls fail in any leader election.
    var isHighlighted: Bool { harm >= 0.05 }
  }

  struct Row {
    var name: String
    var cells: [Cell]
  }

  /// The availability, indexed by entry of `ComparisonAnalysis.sides`.
  let availability: [Row]
  let lost: Row
  let rows: [Row]
  /// Explains the period and the data of each row.
  let note: String

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    availability = analysis.sides.enumerated().map { at, side in
      Row(
        name: "availability at \(side.name)",
        cells: analysis.cells.map { cells in
          let share = cells[analysis.during][at].calls.fraction
          return Cell(text: share.map(Numbers.percent) ?? "–", harm: 1 - (share ?? 1))
        })
    }
    lost = Row(
      name: "acknowledged updates lost",
      cells: record.keyspaces.map {
        Self.cell($0.additions.lost.count, of: $0.additions.acknowledged)
      })
    let stale = record.keyspaces.map(\.staleness.versions).map { missed in
      Self.cell(missed.count { $0 > 0 }, of: missed.count)
    }
    let latencies = analysis.duringP99.map { Cell(text: $0.map(Numbers.duration) ?? "–") }
    rows =
      availability + [
        lost, Row(name: "stale reads", cells: stale), Row(name: "p99 latency", cells: latencies),
        Row(name: "time to converge", cells: record.keyspaces.map(Self.convergence)),
      ]
    let period = analysis.phases.count == 1 ? "the whole run" : "the time under faults"
    note =
      "Availability, and the p99 latency of completed calls, cover \(period). Lost updates and "
      + "stale reads cover the shared sets in the whole run. A read that misses only lost updates "
      + "does not count as stale."
  }

  private static func cell(_ count: Int, of all: Int) -> Cell {
    guard all > 0 else { return Cell(text: "–") }
    guard count > 0 else { return Cell(text: "none") }
    let share = Double(count) / Double(all)
    return Cell(
      text: share < 0.001 ? "< 0.1 %" : Numbers.percent(share),
      detail: "\(Numbers.grouped(count)) of \(Numbers.grouped(all))", harm: share)
  }

  private static func convergence(_ keyspace: ComparedKeyspace) -> Cell {
    if let time = keyspace.convergenceNanoseconds { return Cell(text: Numbers.duration(time)) }
    return keyspace.probeRecords > 0 ? Cell(text: "timed out", harm: 1) : Cell(text: "–")
  }
}
