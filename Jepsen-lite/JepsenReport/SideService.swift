internal import JepsenHistory

/// The service on each side of a run's faults, measured as in a comparison of one keyspace.
struct SideService {
  private let record: ComparisonRecord
  private let analysis: ComparisonAnalysis

  /// Returns `nil` if the run had no faults, or if its clients were on no side.
  init?(_ run: RunRecord, _ network: NetworkView) {
    guard network.hasLocalClients, !run.faults.isEmpty else { return nil }
    let history = run.history.filter {
      $0.startNanoseconds <= run.loadEndNanoseconds && run.client(of: $0) < run.clients
    }
    let keyspace = ComparedKeyspace(
      name: "", about: "", lastWriteWins: false, history: history, verdicts: [], additions: .init(),
      staleness: .init(versions: [], times: [], unwritten: 0), probeRecords: 0,
      convergenceNanoseconds: nil)
    var record = ComparisonRecord(run: run, keyspaces: [keyspace])
    record.cuts = network.cuts
    self.record = record
    analysis = ComparisonAnalysis(record)
  }

  var text: String {
    ComparisonNarrative(record: record, analysis: analysis).service(0).joined(separator: " ")
  }

  var html: String {
    let charts = ComparisonCharts(record, analysis)
    let panels = analysis.sides.enumerated().map { at, side in
      ("clients at \(side.name)", charts.availability(0, side: at))
    }
    return "<h2>Service on each side</h2>\n<p>\(Markup.escaped(text))</p>\n"
      + Page.legend(ComparisonCharts.callLegend) + ComparisonPage.panels(panels)
  }
}
