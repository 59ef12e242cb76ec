internal import JepsenHistory
internal import KVText

/// Renders a comparison as plain text. Paragraphs are wrapped at 80 columns.
struct ComparisonText {
  private static let nameWidth = 20
  private static let cellWidth = 12

  let record: ComparisonRecord

  var text: String {
    let analysis = ComparisonAnalysis(record)
    let words = ComparisonNarrative(record: record, analysis: analysis)
    var out = Opening(record, analysis).text + "\n"
    out += overview(analysis) + "\n"
    for report in HintReport.all(of: record.run) {
      out += TextReport.wrapped(report.text, by: 0) + "\n"
    }
    for (at, keyspace) in record.keyspaces.enumerated() {
      out += TextReport.wrapped("\(keyspace.name) – \(keyspace.about)", by: 0)
      out += TextReport.wrapped(words.sentences(at).joined(separator: " "), by: 2)
    }
    out += "\n" + table(analysis)
    out += verdicts
    return out + "\nTo reproduce:\n" + TextReport.command(record.run.command)
  }

  private func overview(_ analysis: ComparisonAnalysis) -> String {
    let overview = ComparisonOverview(record, analysis)
    let rows: [(name: String, cells: [String])] =
      [("", names)] + overview.rows.map { ($0.name, $0.cells.map(\.markedText)) }
    let nameWidth = rows.map(\.name.count).max() ?? 0
    // Five keyspaces, or a side with many nodes, need narrower columns, but each cell must fit.
    let fitting: Int = (TextReport.columns - nameWidth) / max(1, names.count)
    let widest: Int = rows.flatMap(\.cells).map(\.count).max() ?? 0
    let width: Int = max(min(Self.cellWidth, fitting), widest + 1)
    let lines = rows.map { row in
      row.name + String(repeating: " ", count: nameWidth - row.name.count)
        + Self.aligned(row.cells, width: width) + "\n"
    }
    return lines.joined() + "\n" + TextReport.wrapped(overview.note, by: 0)
  }

  private var names: [String] { record.keyspaces.map(\.name.escaped) }

  private func table(_ analysis: ComparisonAnalysis) -> String {
    var out = String(repeating: " ", count: Self.nameWidth) + Self.aligned(names) + "\n"
    for line in ComparisonTable(record, analysis).lines {
      if let group = line.group { out += group + "\n" }
      let name = "  " + line.name
      out += name + String(repeating: " ", count: max(0, Self.nameWidth - name.count))
      out += Self.aligned(line.cells) + "\n"
    }
    return out
  }

  private static func aligned(_ cells: [String], width: Int = cellWidth) -> String {
    cells.map { String(repeating: " ", count: max(1, width - $0.count)) + $0 }.joined()
  }

  private var verdicts: String {
    var out = "\nGuarantees: \(record.run.status.rawValue.uppercased())\n"
    for verdict in record.run.liveVerdicts where verdict.status != .passed {
      out += Self.line(verdict)
    }
    for keyspace in record.keyspaces {
      let checked = keyspace.verdicts.filter(\.isGuaranteed)
      let kept = checked.count { $0.status == .passed }
      out += "  \(keyspace.name.escaped): \(kept) of \(checked.count) checks passed\n"
      for verdict in keyspace.verdicts where verdict.status != .passed {
        out += Self.line(verdict)
      }
    }
    return out
  }

  private static func line(_ verdict: Verdict) -> String {
    TextReport.wrapped("\(verdict.statusLabel): \(verdict.title): \(verdict.text)", by: 4)
  }
}
