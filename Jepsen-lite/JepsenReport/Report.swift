package import JepsenHistory

/// Renders a run or a comparison as HTML, plain text or a machine-readable format.
package enum Report {
  /// Returns a self-contained HTML page.
  package static func html(_ run: RunRecord, network: NetworkView = NetworkView()) -> String {
    Page(run, network).html
  }

  /// Returns plain text. Paragraphs are wrapped at 80 columns.
  package static func text(_ run: RunRecord, network: NetworkView = NetworkView()) -> String {
    TextReport(run, network).text
  }

  /// Returns the start of `text`: the verdict, the service on each side, and the hint totals.
  package static func opening(_ run: RunRecord, network: NetworkView) -> String {
    TextReport(run, network).opening
  }

  /// Returns one JSON object.
  package static func summaryJSON(_ run: RunRecord) -> String { MachineReport.summaryJSON(run) }

  /// Returns JUnit XML with one test case per verdict.
  package static func junit(_ run: RunRecord) -> String { MachineReport.junit(run) }

  /// Returns a comparison as a self-contained HTML page.
  package static func html(_ comparison: ComparisonRecord) -> String {
    ComparisonPage(comparison).html
  }
  package static func text(_ comparison: ComparisonRecord) -> String {
    ComparisonText(record: comparison).text
  }
  package static func summaryJSON(_ comparison: ComparisonRecord) -> String {
    ComparisonSummary(record: comparison).json
  }

  /// Returns the run as one row of a Markdown table that compares runs. `tableHead` is that table's
  /// header.
  package static func tableRow(_ run: RunRecord) -> String { TableRow.row(run) }
  package static var tableHead: String { TableRow.head }
}
