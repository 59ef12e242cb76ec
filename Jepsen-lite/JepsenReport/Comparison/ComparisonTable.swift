internal import JepsenHistory

/// The measurements of a comparison, with one row per metric and one column per keyspace.
struct ComparisonTable {
  struct Line {
    /// A heading to print above this row, which starts a new group of rows. If `nil`, the row
    /// belongs to the previous group.
    var group: String?
    var name: String
    var cells: [String]
  }

  private(set) var lines: [Line] = []

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    for (phase, about) in analysis.phases.enumerated() {
      for (side, nodes) in analysis.sides.enumerated() {
        let cells = analysis.cells.map { $0[phase][side] }
        let group = "\(about.name), clients at \(nodes.name)"
        add(group, "reads completed", cells.map { Numbers.grouped($0.reads.answered) })
        add(nil, "writes completed", cells.map { Numbers.grouped($0.writes.answered) })
        add(nil, "failed calls", cells.map { Numbers.grouped($0.calls.failed) })
        add(nil, "slow calls", cells.map { Numbers.grouped($0.calls.slow) })
        add(nil, "p99 latency", cells.map { Self.time($0.p99) })
      }
    }
    for (side, nodes) in analysis.sides.enumerated() where !record.run.faults.isEmpty {
      add(
        side == 0 ? "after the failure" : nil, "recovery, \(nodes.name)",
        analysis.recoveries.map { $0[side].map(Numbers.recovery) ?? "–" })
    }
    if !record.run.faults.isEmpty {
      add(
        nil, "convergence",
        record.keyspaces.map { $0.convergenceNanoseconds.map(Numbers.duration) ?? "–" })
    }
    let additions = record.keyspaces.map(\.additions)
    add("sets", "acknowledged adds", additions.map { Numbers.grouped($0.acknowledged) })
    add(nil, "lost adds", additions.map { Numbers.grouped($0.lost.count) })
    let staleness = record.keyspaces.map(\.staleness)
    add(
      nil, "stale reads",
      staleness.map { found in
        found.versions.isEmpty
          ? "–"
          : Numbers.percent(Double(found.staleReads) / Double(found.versions.count))
      })
    add(nil, "max adds missed", staleness.map { $0.versions.last.map(Numbers.grouped) ?? "–" })
    add(nil, "max staleness", staleness.map { Self.time($0.times.last ?? 0) })
    let increments = record.keyspaces.map(\.increments)
    add("counters", "acknowledged adds", increments.map { Numbers.grouped($0.acknowledged) })
    add(
      nil, "lost adds",
      increments.map { $0.acknowledged == 0 ? "–" : Numbers.grouped($0.lost.count) })
  }

  private mutating func add(_ group: String?, _ name: String, _ cells: [String]) {
    lines.append(Line(group: group, name: name, cells: cells))
  }

  private static func time(_ nanoseconds: UInt64) -> String {
    nanoseconds == 0 ? "–" : Numbers.duration(nanoseconds)
  }
}
