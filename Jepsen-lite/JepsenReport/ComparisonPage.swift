internal import JepsenHistory

/// Renders a comparison as one HTML page.
struct ComparisonPage {
  private let record: ComparisonRecord
  private let analysis: ComparisonAnalysis
  private let words: ComparisonNarrative

  init(_ record: ComparisonRecord) {
    self.record = record
    analysis = ComparisonAnalysis(record)
    words = ComparisonNarrative(record: record, analysis: analysis)
  }

  var html: String {
    let run = record.run
    let title = "CP and AP: \(words.failure)"
    var page =
      Page.head(title: title)
      + "<h1>\(Markup.escaped(title)) \(Page.badge(run.status))</h1>\n"
      + "<p class=\"soft\">"
      + Markup.escaped(
        "\(run.system), \(run.nodes) nodes, \(run.clients) clients per keyspace, "
          + "started \(run.startedAt)") + "</p>\n"
    let charts = ComparisonCharts(record, analysis)
    page += Page.legend([
      ("--ok", "completed"), ("--refused", "not completed"), ("#f3c9c7", "failure"),
    ])
    for (at, keyspace) in record.keyspaces.enumerated() {
      page +=
        "<h2 class=\"compared\">\(Markup.escaped(keyspace.name)) "
        + "<span class=\"soft\">\(Markup.escaped(keyspace.about))</span></h2>\n"
        + charts.service(at)
        + "<p>\(Markup.escaped(words.sentences(at).joined(separator: " ")))</p>\n"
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
    return page + "</ul>\n<h2>To reproduce</h2>\n<pre>\(Markup.escaped(run.command))</pre>\n"
      + "</body></html>\n"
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
      "<div class=\"scroll\"><table><tr><th class=\"w\">keyspace</th><th>check</th><th></th>"
      + "<th>details</th></tr>\n"
    let all =
      record.run.liveVerdicts.map { ("cluster", $0) }
      + record.keyspaces.flatMap { keyspace in keyspace.verdicts.map { (keyspace.name, $0) } }
    for (name, verdict) in all {
      table +=
        "<tr><td class=\"w\">\(Markup.escaped(name))</td><td>\(Markup.escaped(verdict.name))</td>"
        + "<td>\(Page.badge(verdict))</td><td>\(Markup.escaped(verdict.text))</td></tr>\n"
    }
    return table + "</table></div>\n"
  }
}

/// Draws one chart per keyspace, showing completed operations over time. Clients of the affected
/// nodes and clients of the other nodes get separate rows.
struct ComparisonCharts {
  private static let lane = 46.0
  private static let gap = 8.0

  private let record: ComparisonRecord
  private let analysis: ComparisonAnalysis
  private let axis: TimeAxis
  private let slot: UInt64
  /// The operation count of a full-height bar. All charts share it, so that bar heights are
  /// comparable.
  private var maximumCount = 1

  /// Operation counts, indexed by keyspace, then by entry of `analysis.sides`, then by time
  /// interval.
  private var counts: [[[(answered: Int, others: Int)]]] = []

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    self.record = record
    self.analysis = analysis
    let end = max(1, record.run.loadEndNanoseconds)
    slot = end > 300_000_000_000 ? end / 300 : 1_000_000_000
    axis = TimeAxis(startNanoseconds: 0, endNanoseconds: end, left: 90)
    let slots = Int(end / slot) + 1
    for keyspace in record.keyspaces {
      var own = analysis.sides.map { _ in
        [(answered: Int, others: Int)](repeating: (0, 0), count: slots)
      }
      for operation in keyspace.history {
        let place = record.localNode(of: operation)
        let side = analysis.sides.firstIndex { $0.nodes.contains(place) } ?? 0
        let at = min(slots - 1, Int(operation.startNanoseconds / slot))
        if operation.outcome == .ok || operation.outcome == .mismatch {
          own[side][at].answered += 1
        } else {
          own[side][at].others += 1
        }
      }
      // Ignore the last time interval, because the load ended partway through it.
      for side in own {
        maximumCount = max(maximumCount, side.dropLast().map { $0.answered + $0.others }.max() ?? 1)
      }
      counts.append(own)
    }
  }

  func service(_ keyspace: Int) -> String {
    let sides = analysis.sides
    let bottom = Double(sides.count) * (Self.lane + Self.gap)
    var drawing = Drawing(height: bottom + 20, label: "Completed operations over time")
    for fault in record.run.faults {
      let (from, to) = (axis.x(fault.startNanoseconds), axis.x(fault.endNanoseconds))
      drawing.rectangle(from, 0, to - from, bottom, kind: "fault", title: fault.summary)
    }
    axis.draw(in: &drawing, top: 0, bottom: bottom)
    for (side, nodes) in sides.enumerated() {
      let base = Double(side + 1) * (Self.lane + Self.gap) - Self.gap / 2
      drawing.text(nodes.name, 82, base - Self.lane / 2 + 4, kind: "name", anchor: "end")
      drawing.line(90, base, Drawing.width - Drawing.right, base, kind: "grid")
      for (at, count) in counts[keyspace][side].enumerated() {
        let start = UInt64(at) * slot
        let from = axis.x(start)
        let width = axis.x(start + slot) - from - 0.5
        let answered = Double(count.answered) / Double(maximumCount) * Self.lane
        let others = Double(count.others) / Double(maximumCount) * Self.lane
        let title =
          "\(Numbers.seconds(start)): \(count.answered) completed, \(count.others) not completed"
        if count.answered > 0 {
          drawing.rectangle(from, base - answered, width, answered, kind: "bar ok", title: title)
        }
        if count.others > 0 {
          drawing.rectangle(
            from, base - answered - others, width, others, kind: "bar refused", title: title)
        }
      }
    }
    return drawing.svg
  }
}
