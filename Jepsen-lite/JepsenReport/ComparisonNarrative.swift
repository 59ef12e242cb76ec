internal import JepsenHistory

/// Summarizes each keyspace's availability, lost writes, staleness and convergence in sentences.
struct ComparisonNarrative {
  let record: ComparisonRecord
  let analysis: ComparisonAnalysis

  /// Describes the failure, as in `n3 cut off from n1, n2, for 60 s`.
  var failure: String {
    let faults = record.run.faults
    guard let first = faults.first else { return "no failure" }
    let seconds = Numbers.decimal(
      Double(first.endNanoseconds - first.startNanoseconds) / 1e9, 0)
    guard faults.count == 1 else {
      return "\(faults.count) faults (\(record.run.nemeses.joined(separator: ", ")))"
    }
    return "\(first.summary), for \(seconds) s"
  }

  func sentences(_ at: Int) -> [String] {
    [availability(at), loss(at), age(at), convergence(at)].compactMap(\.self)
  }

  private func availability(_ at: Int) -> String? {
    let cells = analysis.cells[at][analysis.during]
    let ways = Set(cells.map(Self.served))
    if ways.count == 1, let way = ways.first {
      return analysis.sides.count == 1 ? "Clients \(way)." : "Clients on both sides \(way)."
    }
    let parts = zip(analysis.sides, cells).map { side, cell in
      "of \(side.name) \(Self.served(cell))"
    }
    return "Clients " + parts.joined(separator: ", and clients ") + "."
  }

  private static func served(_ cell: ComparisonAnalysis.Cell) -> String {
    guard let reads = cell.reads.fraction, let writes = cell.writes.fraction else {
      return "attempted too few operations to measure"
    }
    if reads < 0.005, writes < 0.005 { return "could neither read nor write" }
    if reads >= 0.995, writes >= 0.995 { return "continued to read and write" }
    return
      "completed \(Numbers.percent(reads)) of their reads and \(Numbers.percent(writes)) of "
      + "their writes"
  }

  private func loss(_ at: Int) -> String? {
    let additions = record.keyspaces[at].additions
    guard additions.acknowledged > 0 else { return nil }
    let all = Numbers.grouped(additions.acknowledged)
    guard !additions.lost.isEmpty else {
      return "None of \(all) acknowledged set additions was lost."
    }
    let lost =
      "\(Numbers.grouped(additions.lost.count)) of \(all) acknowledged set additions "
      + (additions.lost.count == 1 ? "was lost" : "were lost")
    return record.keyspaces[at].lastWriteWins
      ? lost + ": two clients changed the same record, and the last write won."
      : lost + ", which violates this keyspace's guarantee."
  }

  private func age(_ at: Int) -> String? {
    let staleness = record.keyspaces[at].staleness
    guard let oldest = staleness.times.last else { return nil }
    let stale = staleness.versions.count { $0 > 0 }
    guard stale > 0 else { return "No read was stale." }
    return "\(Numbers.percent(Double(stale) / Double(staleness.versions.count))) of the reads were "
      + "stale, by at most \(Numbers.duration(oldest))."
  }

  private func convergence(_ at: Int) -> String? {
    let keyspace = record.keyspaces[at]
    guard keyspace.probeRecords > 0, !record.run.faults.isEmpty else { return nil }
    guard let time = keyspace.convergenceNanoseconds else {
      return "The replicas did not converge in time."
    }
    return "The replicas converged \(Numbers.duration(time)) after the failure ended."
  }
}
