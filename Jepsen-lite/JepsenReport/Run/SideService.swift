internal import JepsenHistory

/// The service on each side of a run's faults, measured as in a comparison of one keyspace. If the
/// clients were not placed at the nodes, they all form one side.
struct SideService {
  let words: ComparisonNarrative

  init(_ run: RunRecord, _ network: NetworkView) {
    let history = run.history.filter {
      $0.startNanoseconds <= run.loadEndNanoseconds && run.client(of: $0) < run.clients
    }
    let keyspace = ComparedKeyspace(
      name: "", about: "", lastWriteWins: true, history: history, verdicts: [],
      additions: run.lastWriteWinsAdditions,
      staleness: .init(versions: [], times: [], unwritten: 0), probeRecords: 0,
      convergenceNanoseconds: nil)
    var record = ComparisonRecord(run: run, keyspaces: [keyspace])
    record.cuts = network.cuts
    if !network.hasLocalClients {
      for at in run.faults.indices { record.run.faults[at].nodes = [] }
    }
    words = ComparisonNarrative(
      record: record, analysis: ComparisonAnalysis(record), namesSides: network.hasLocalClients)
  }

  var hasFailedCalls: Bool {
    words.analysis.cells[0][words.analysis.during].contains { $0.calls.failed > 0 }
  }

  /// The charts, or an empty string if there are no sides.
  var html: String {
    guard words.namesSides, !words.record.run.faults.isEmpty else { return "" }
    let charts = ComparisonCharts(words.record, words.analysis)
    let panels = words.analysis.sides.enumerated().map { at, side in
      ("clients at \(side.name)", charts.availability(0, side: at))
    }
    return "<h2>Service on each side</h2>\n" + Page.legend(ComparisonCharts.callLegend)
      + ComparisonPage.panels(panels)
  }
}
