internal import JepsenHistory

/// Renders a comparison as plain text. Paragraphs are wrapped at 80 columns.
struct ComparisonText {
  private static let nameWidth = 20
  private static let cellWidth = 12

  let record: ComparisonRecord

  var text: String {
    let analysis = ComparisonAnalysis(record)
    let words = ComparisonNarrative(record: record, analysis: analysis)
    var out = TextReport.wrapped("\(words.failure): results by keyspace", by: 0) + "\n"
    for (at, keyspace) in record.keyspaces.enumerated() {
      out += TextReport.wrapped("\(keyspace.name) – \(keyspace.about)", by: 0)
      out += TextReport.wrapped(words.sentences(at).joined(separator: " "), by: 2)
    }
    out += "\n" + table(analysis)
    out += verdicts
    return out + "\nTo reproduce:\n" + TextReport.command(record.run.command)
  }

  private func table(_ analysis: ComparisonAnalysis) -> String {
    var out = String(repeating: " ", count: Self.nameWidth)
    for keyspace in record.keyspaces { out += Self.right(keyspace.name) }
    out += "\n"
    for line in ComparisonTable(record, analysis).lines {
      if let group = line.group { out += group + "\n" }
      let name = "  " + line.name
      out += name + String(repeating: " ", count: max(0, Self.nameWidth - name.count))
      out += line.cells.map(Self.right).joined() + "\n"
    }
    return out
  }

  private static func right(_ text: String) -> String {
    String(repeating: " ", count: max(1, cellWidth - text.count)) + text
  }

  private var verdicts: String {
    var out = "\nGuarantees: \(record.run.status.rawValue.uppercased())\n"
    for verdict in record.run.liveVerdicts where verdict.status != .passed {
      out += Self.line(verdict)
    }
    for keyspace in record.keyspaces {
      let checked = keyspace.verdicts.filter(\.isGuaranteed)
      let kept = checked.count { $0.status == .passed }
      out += "  \(keyspace.name): \(kept) of \(checked.count) checks passed\n"
      for verdict in keyspace.verdicts where verdict.status != .passed {
        out += Self.line(verdict)
      }
    }
    return out
  }

  private static func line(_ verdict: Verdict) -> String {
    TextReport.wrapped("\(verdict.statusLabel): \(verdict.name): \(verdict.text)", by: 4)
  }
}
