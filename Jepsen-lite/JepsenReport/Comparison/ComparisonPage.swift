internal import JepsenHistory

/// Renders a comparison as one HTML page.
struct ComparisonPage {
  private let record: ComparisonRecord
  private let analysis: ComparisonAnalysis
  private let words: ComparisonNarrative
  private let overview: ComparisonOverview

  init(_ record: ComparisonRecord) {
    self.record = record
    analysis = ComparisonAnalysis(record)
    words = ComparisonNarrative(record: record, analysis: analysis)
    overview = ComparisonOverview(record, analysis)
  }

  var html: String {
    let run = record.run
    let title = "CP and AP: \(words.failure)"
    var page = Page.head(title: title) + "<h1>\(Markup.escaped(title))</h1>\n"
    page += Opening(record, analysis).html
    let charts = ComparisonCharts(record, analysis)
    page += overviewTable
    page += FloodReport(run)?.html(Charts(run, RunAnalysis(run))) ?? ""
    for report in HintReport.all(of: run) { page += report.html(Charts(run, RunAnalysis(run))) }
    page += outcomes(charts) + "<h2>Results by keyspace</h2>\n"
    for (at, keyspace) in record.keyspaces.enumerated() {
      let sentences = words.sentences(at).joined(separator: " ")
      page += Self.heading(keyspace) + "<p>\(Markup.escaped(sentences))</p>\n"
      page += Self.panels(
        analysis.sides.enumerated().map { side, nodes in
          ("completed calls at \(nodes.name)", charts.throughput(at, side: side))
        })
    }
    page += "<h2>Measurements</h2>\n" + table + "<h2>Guarantees</h2>\n" + verdicts
    for keyspace in record.keyspaces {
      for verdict in keyspace.verdicts {
        page += Page.witness(of: verdict, in: keyspace.history, heading: keyspace.name + ": ")
      }
    }
    page += "<h2>Faults</h2>\n<ul>\n"
    for fault in run.faults {
      page +=
        "<li>\(Numbers.seconds(fault.startNanoseconds)) – "
        + "\(Numbers.seconds(fault.endNanoseconds)): "
        + "\(Markup.escaped(fault.summary)); \(Markup.escaped(fault.proof))</li>\n"
    }
    let setup =
      "\(run.system), \(run.nodes) nodes, \(run.clients) clients per keyspace, "
      + "started \(run.startedAt)"
    return page + "</ul>\n<h2>To reproduce</h2>\n<pre>\(Markup.escaped(run.command))</pre>\n"
      + "<p class=\"soft\">\(Markup.escaped(setup))</p>\n</body></html>\n"
  }

  private var overviewTable: String {
    var table = "<div class=\"scroll\"><table class=\"overview\"><tr><td></td>"
    for keyspace in record.keyspaces {
      table +=
        "<th class=\"n\" scope=\"col\">\(Markup.escaped(keyspace.name))"
        + "<small>\(Markup.escaped(keyspace.about))</small></th>"
    }
    table += "</tr>\n"
    for row in overview.rows {
      let name = Markup.escaped(row.name).replacing("  ", with: "\u{2003}")
      table += "<tr><th scope=\"row\">\(name)</th>"
      for cell in row.cells {
        table +=
          "<td class=\"n\(cell.isMarked ? " harm" : "")\">"
          + Self.value(cell) + (cell.detail.map { "<small>\(Markup.escaped($0))</small>" } ?? "")
          + "</td>"
      }
      table += "</tr>\n"
    }
    return table + "</table></div>\n<p class=\"footnote\">\(Markup.escaped(overview.note))</p>\n"
  }

  /// Returns a row of charts per keyspace: the calls on each side, and the fate of the updates.
  private func outcomes(_ charts: ComparisonCharts) -> String {
    func caption(_ row: ComparisonOverview.Row, _ at: Int) -> String {
      "<span class=\"harm\">\(Markup.escaped(row.name)): \(Self.value(row.cells[at]))</span>"
    }
    var html = "<h2>Failed calls and lost updates over time</h2>\n"
    let losses = overview.causes.map { (kind: "bar \($0.style)", name: "update lost \($0.label)") }
    html += Page.legend(ComparisonCharts.callLegend + losses)
    for (at, keyspace) in record.keyspaces.enumerated() {
      let sides = overview.availability.enumerated().map { side, row in
        (caption(row, at), charts.availability(at, side: side))
      }
      html += Self.heading(keyspace)
      html += Self.panels(sides + [(caption(overview.lost, at), charts.updates(at))])
    }
    return html
  }

  private static func value(_ cell: ComparisonOverview.Cell) -> String {
    cell.isMarked ? "<b>\(Markup.escaped(cell.markedText))</b>" : Markup.escaped(cell.text)
  }

  private static func heading(_ keyspace: ComparedKeyspace) -> String {
    "<h3>\(Markup.escaped(keyspace.name)) "
      + "<span class=\"soft\">\(Markup.escaped(keyspace.about))</span></h3>\n"
  }

  static func panels(_ panels: [(captionHTML: String, svg: String)]) -> String {
    let figures = panels.map {
      "<figure><figcaption>\($0.captionHTML)</figcaption>\n\($0.svg)</figure>\n"
    }
    return "<div class=\"panels\">\(figures.joined())</div>\n"
  }

  private var table: String {
    var table = "<div class=\"scroll\"><table><tr><th></th>"
    for keyspace in record.keyspaces {
      table += "<th class=\"n\">\(Markup.escaped(keyspace.name))</th>"
    }
    table += "</tr>\n"
    for line in ComparisonTable(record, analysis).lines {
      if let group = line.group {
        table +=
          "<tr><th colspan=\"\(record.keyspaces.count + 1)\">\(Markup.escaped(group))</th></tr>\n"
      }
      table += "<tr><td>\(Markup.escaped(line.name))</td>"
      for cell in line.cells { table += "<td class=\"n\">\(Markup.escaped(cell))</td>" }
      table += "</tr>\n"
    }
    return table + "</table></div>\n"
  }

  private var verdicts: String {
    var table =
      "<div class=\"scroll\"><table class=\"long\"><tr><th class=\"w\">keyspace</th>"
      + "<th>check</th><th></th><th>details</th></tr>\n"
    let all =
      record.run.liveVerdicts.map { ("cluster", $0) }
      + record.keyspaces.flatMap { keyspace in keyspace.verdicts.map { (keyspace.name, $0) } }
    for (name, verdict) in all {
      table +=
        "<tr><td class=\"w\">\(Markup.escaped(name))</td><td>\(Markup.escaped(verdict.title))</td>"
        + "<td>\(Page.badge(verdict))</td><td>\(Markup.escaped(verdict.text))</td></tr>\n"
    }
    return table + "</table></div>\n"
  }
}
