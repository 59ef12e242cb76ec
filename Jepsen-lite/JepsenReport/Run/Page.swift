internal import JepsenHistory

/// Renders a run as a self-contained HTML page, without external resources or scripts.
struct Page {
  private let run: RunRecord
  private let analysis: RunAnalysis
  private let network: NetworkView

  init(_ run: RunRecord, _ network: NetworkView = NetworkView()) {
    self.run = run
    self.network = network
    analysis = RunAnalysis(run)
  }

  var html: String {
    let charts = Charts(run, analysis)
    let title =
      run.nemeses == ["schedule"] && run.faults.count == 1
      ? "\(run.workload): \(run.faults[0].summary)"
      : "\(run.workload) under \(run.nemeses.joined(separator: ", "))"
    var page = Self.head(title: "\(run.status.rawValue): \(title) – \(run.system)")
    let service = SideService(run, network)
    page += "<h1>\(Markup.escaped(title))</h1>\n" + Opening(run, service).html + service.html
    page += FloodReport(run)?.html(charts) ?? ""
    page += HintReport.all(of: run).map { $0.html(charts) }.joined()
    page += "<h2>The run</h2>\n<p class=\"soft\">\(Markup.escaped(subtitle))</p>\n" + cards
    page += "<h2>Verdicts</h2>\n" + verdicts
    for verdict in run.verdicts { page += Self.witness(of: verdict, in: run.history) }
    page += "<h2>Operations per second</h2>\n"
    page += Self.legend([
      ("bar ok", "completed"), ("bar unknown", "unknown"), ("bar refused", "refused"),
    ])
    page += charts.throughput()
    page += "<h2>Latency</h2>\n"
    page += Self.legend([
      ("line median", "median"), ("line high", "p99"), ("line longest", "maximum"),
    ])
    page += charts.latency()
    page += "<h2>Nodes</h2>\n"
    let hasLeader = run.nodeStates.contains { $0.condition == .leader }
    let states: [(kind: String, name: String)] = [
      ("state leader", "leader of the hot key"), ("state running", "running"),
      ("state paused", "paused"), ("state down", "down"),
      ("cut isolated", "isolated from the majority"), ("cut partial", "partly cut"),
    ]
    page += Self.legend(Array(states.dropFirst(hasLeader ? 0 : 1)))
    page += charts.nodes(network.cuts)
    page += "<h2>Injected faults</h2>\n" + faults
    page += "<h2>To reproduce</h2>\n<pre>\(Markup.escaped(run.command))</pre>\n"
    page +=
      "<p class=\"soft\">The same command plans the same faults. "
      + "The exact timing of real processes and networks cannot be reproduced; for deterministic "
      + "runs, use the simulator: <code>jepsen-lite sim --replay SEED</code>.</p>\n"
    return page + "</body></html>\n"
  }

  /// Returns the start of an HTML page, up to the content of its body.
  static func head(title: String) -> String {
    "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n"
      + "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n"
      + "<title>\(Markup.escaped(title))</title>\n"
      + "<style>\n\(Style.css)\n</style></head><body>\n\(Style.patterns)\n"
  }

  private var subtitle: String {
    var text =
      "\(run.system), \(run.nodes) nodes, replication factor \(run.replication), "
      + "\(run.clients) clients, seed \(run.seed), "
      + "started \(run.startedAt)"
    for setting in run.settings { text += ", \(setting.name) \(setting.value)" }
    return text
  }

  private var cards: String {
    let total = analysis.total
    func card(_ value: String, _ name: String) -> String {
      "<div class=\"card\"><b>\(Markup.escaped(value))</b><span>\(name)</span></div>\n"
    }
    return "<div class=\"cards\">\n"
      + card(Numbers.grouped(total.ok), "operations completed")
      + card(
        Numbers.decimal(analysis.rate, 0) + "/s", "over \(Numbers.decimal(analysis.seconds, 0)) s")
      + card(Numbers.grouped(total.unknown), "unknown")
      + card(Numbers.grouped(total.refused), "refused")
      + card(Numbers.duration(total.median), "median latency")
      + card(Numbers.duration(total.p99), "p99 latency")
      + card("\(run.faults.count { $0.tookEffect }) of \(run.faults.count)", "faults took effect")
      + "</div>\n"
  }

  private var verdicts: String {
    var table =
      "<div class=\"scroll\"><table class=\"long\"><tr><th>check</th><th></th><th>decided by</th>"
      + "<th>details</th></tr>\n"
    for verdict in run.verdicts {
      table +=
        "<tr><td>\(Markup.escaped(verdict.title))</td><td>\(Self.badge(verdict))</td>"
        + "<td>\(Markup.escaped(verdict.method))</td>"
        + "<td>\(Markup.escaped(verdict.text))</td></tr>\n"
    }
    return table + "</table></div>\n"
  }

  /// Returns the HTML section for the verdict's witness, or an empty string if it has no witness.
  static func witness(
    of verdict: Verdict, in history: [HistoryOperation], heading: String = ""
  ) -> String {
    guard let witness = verdict.witness else { return "" }
    let name = Markup.escaped(heading + verdict.title)
    let isKept = verdict.status == .passed || !verdict.isGuaranteed
    var text = "<h2>\(isKept ? name : "Why \(name) is \(verdict.status.rawValue)")</h2>\n"
    let subject =
      witness.spansKeys
      ? "transactions" : "operations on key <code>\(Markup.escaped(witness.key))</code>"
    text +=
      witness.spansKeys && witness.operations.count == 1
      ? "<p>The following transaction demonstrates this verdict:</p>\n<ol>\n"
      : "<p>The following \(witness.operations.count) \(subject) are enough to demonstrate this"
        + " verdict:</p>\n<ol>\n"
    for sentence in witness.explanation { text += "<li>\(Markup.escaped(sentence))</li>\n" }
    text += "</ol>\n" + CycleDiagram.svg(witness)
    text += Self.legend([
      ("operation reading", "reads"), ("operation writing", "writes"),
      ("operation unknown", "unknown: may take effect later"),
      ("operation other", "other operations on this key"),
    ])
    text += WitnessTimeline(witness, history).svg
    text +=
      "<div class=\"scroll\"><table class=\"long\"><tr><th>process</th><th>operation</th>"
      + "<th class=\"n\">start</th><th class=\"n\">end</th><th>node</th></tr>\n"
    for (row, operation) in witness.operations.enumerated() {
      let name = witness.spansKeys ? "T\(row + 1): " : ""
      text +=
        "<tr><td>\(operation.process)</td><td>\(name)\(Markup.escaped(operation.summary))</td>"
        + "<td class=\"n\">\(Numbers.seconds(operation.startNanoseconds, 6))</td><td class=\"n\">"
        + (operation.endNanoseconds.map { Numbers.seconds($0, 6) } ?? "no response")
        + "</td><td>\(operation.node.map { "n\($0)" } ?? "")</td></tr>\n"
    }
    return text + "</table></div>\n"
  }

  private var faults: String {
    guard !run.faults.isEmpty else { return "<p>No faults were injected.</p>\n" }
    var table =
      "<div class=\"scroll\"><table class=\"long\"><tr><th class=\"w\">fault</th>"
      + "<th>action</th><th class=\"n\">from</th>"
      + "<th class=\"n\">to</th><th class=\"n\">availability</th>"
      + "<th class=\"n\">longest gap</th>"
      + "<th class=\"n\">recovery time</th><th>evidence</th></tr>\n"
    for (fault, effect) in zip(run.faults, analysis.effects) {
      table +=
        "<tr><td class=\"w\">\(Markup.escaped(fault.nemesis))</td>"
        + "<td>\(Markup.escaped(fault.summary))</td>"
        + "<td class=\"n\">\(Numbers.seconds(fault.startNanoseconds))</td>"
        + "<td class=\"n\">\(Numbers.seconds(fault.endNanoseconds))</td>"
        + "<td class=\"n\">\(effect.availability.map(Numbers.percent) ?? "–")</td>"
        + "<td class=\"n\">\(Numbers.duration(effect.longestGapNanoseconds))</td>"
        + "<td class=\"n\">\(effect.recoveryNanoseconds.map(Numbers.recovery) ?? "–")</td>"
        + "<td>\(fault.tookEffect ? "" : "<b>had no effect</b> ")\(Markup.escaped(fault.proof))"
        + (fault.reason.isEmpty ? "" : "<br>target selection: \(Markup.escaped(fault.reason))")
        + "</td>"
        + "</tr>\n"
    }
    return table + "</table></div>\n"
  }

  static func badge(_ status: Verdict.Status) -> String {
    "<span class=\"badge \(status.rawValue)\">\(status.rawValue)</span>"
  }

  static func badge(_ verdict: Verdict) -> String {
    "<span class=\"badge \(verdict.statusLabel)\">\(verdict.statusLabel)</span>"
  }

  /// - Parameter entries: The CSS classes that a chart uses, with their meanings.
  static func legend(_ entries: [(kind: String, name: String)]) -> String {
    let parts = entries.map { entry in
      let shape =
        entry.kind.hasPrefix("line") ? "path d=\"M0 6H20\"" : "rect width=\"20\" height=\"12\""
      return "<span><svg viewBox=\"0 0 20 12\" aria-hidden=\"true\">"
        + "<\(shape) class=\"\(entry.kind)\"/></svg>\(Markup.escaped(entry.name))</span>"
    }
    return "<p class=\"key\">" + parts.joined() + "</p>\n"
  }
}

extension Numbers {
  /// Formats a recovery time. Its resolution is 100 ms, so anything shorter counts as immediate.
  static func recovery(_ nanoseconds: UInt64) -> String {
    nanoseconds < 100_000_000 ? "immediate" : seconds(nanoseconds)
  }
}
