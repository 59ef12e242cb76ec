internal import JepsenHistory

/// The first lines of a report: the verdict, the fault, the service on each side of the fault, and
/// the lost updates. They must make sense to a reader who has not seen the manual.
struct Opening {
  private let status: Verdict.Status
  private let verdict: String
  private var paragraphs: [String] = []

  init(_ run: RunRecord, _ service: SideService) {
    self.init(
      run, success: "The store kept every guarantee that was checked.",
      failure: service.words.failure)
    paragraphs += service.words.failover + service.words.service(0)
    if service.words.analysis.availability[0].contains(where: { ![nil, 0, 1].contains($0.clients) })
    {
      paragraphs.append(ComparisonNarrative.availability)
    }
    if status == .passed, service.hasFailedCalls {
      paragraphs.append("A failed call got an error or no reply, which breaks no guarantee.")
    }
    if let loss = service.words.loss(0) { paragraphs.append(loss) }
  }

  init(_ record: ComparisonRecord, _ analysis: ComparisonAnalysis) {
    let words = ComparisonNarrative(record: record, analysis: analysis)
    self.init(record.run, success: "Each keyspace kept its own guarantees.", failure: words.failure)
    let names = record.keyspaces.map { "\"\($0.name)\"" }
    func keyspaces(where isIncluded: (Int) -> Bool) -> String? {
      let found = names.indices.filter(isIncluded).map { names[$0] }
      guard let last = found.last else { return nil }
      guard found.count > 1 else { return "the keyspace \(last)" }
      guard found.count < names.count else { return "every keyspace" }
      return "the keyspaces \(found.dropLast().joined(separator: ", ")) and \(last)"
    }
    paragraphs += [words.cluster] + words.machine + words.failover
    for (at, side) in analysis.sides.enumerated() {
      let levels = zip(analysis.availability, analysis.cells).map {
        Service($0[at], $1[analysis.during][at].calls)
      }
      let parts = Service.allCases.compactMap { level in
        keyspaces { levels[$0] == level }.map { "\(level.rawValue) in \($0)" }
      }
      paragraphs.append("Clients at \(side.name) were \(parts.joined(separator: ", and ")).")
    }
    let losses = record.keyspaces.map { LossCounts($0.additions, record.run.faults) }
    var sentences = Guarantees.LossCause.allCases.compactMap { cause in
      keyspaces { losses[$0][cause] > 0 }.map { "In \($0), updates were lost \(cause.reason)." }
    }
    let counters = record.keyspaces.map { LossCounts($0.increments, record.run.faults) }
    if let names = keyspaces(where: { counters[$0].total > 0 }) {
      sentences.append("In \(names), counters lost increments.")
    }
    if sentences.isEmpty, record.keyspaces.contains(where: { $0.additions.acknowledged > 0 }) {
      sentences = ["No update was lost."]
    } else if !sentences.isEmpty, !record.run.faults.isEmpty,
      (losses + counters).allSatisfy({ $0[.fault] == 0 })
    {
      sentences.insert("No update was lost to the fault.", at: 0)
    }
    if status == .passed, (losses + counters).contains(where: { $0.total > 0 }) {
      sentences.append(ComparisonNarrative.lastWriteWins)
    }
    if !sentences.isEmpty { paragraphs.append(sentences.joined(separator: " ")) }
  }

  private init(_ run: RunRecord, success: String, failure: String) {
    status = run.status
    var names: [String] = []
    for found in run.verdicts where found.isGuaranteed {
      guard found.status == run.status || found.wasMachineBusy && run.status != .violated else {
        continue
      }
      if !names.contains("\"\(found.title)\"") { names.append("\"\(found.title)\"") }
    }
    let checks =
      names.isEmpty
      ? "" : " See the check\(names.count == 1 ? "" : "s") \(names.joined(separator: ", ")) below."
    let wasBusy = run.verdicts.contains { $0.isGuaranteed && $0.wasMachineBusy }
    verdict =
      switch run.status {
      case .passed: success
      case .violated: "The store broke one of its guarantees.\(checks)"
      case _ where wasBusy:
        "The machine was too busy to tell whether the store kept its guarantees. Repeat the run "
          + "when it has less to do.\(checks)"
      case .unknown: "The checks could not decide whether the store kept its guarantees.\(checks)"
      case .invalid: "This run does not show whether the store keeps its guarantees.\(checks)"
      }
    let label = run.faults.count == 1 ? "Fault: " : "There were "
    paragraphs = [run.faults.isEmpty ? "There was no fault." : "\(label)\(failure)."]
  }

  var text: String {
    TextReport.wrapped("\(status.rawValue.uppercased()): \(verdict)", by: 0)
      + paragraphs.map { TextReport.wrapped($0, by: 2) }.joined()
  }

  var html: String {
    "<div class=\"opening\"><p>\(Page.badge(status)) <b>\(Markup.escaped(verdict))</b></p>\n"
      + paragraphs.map { "<p>\(Markup.escaped($0))</p>\n" }.joined() + "</div>\n"
  }
}

/// The availability of one side, in words. It is judged against the time before the fault.
private enum Service: String, CaseIterable {
  case full = "served"
  /// Nearly all calls completed, but some had to wait, for example for an election.
  case interrupted = "served with interruptions"
  case partial = "served only in part"
  case absent = "not served"
  case unmeasured = "not measured"

  init(_ availability: ComparisonAnalysis.Availability, _ calls: ComparisonAnalysis.CallCounts) {
    guard let share = availability.clients, let relative = availability.relative else {
      self = .unmeasured
      return
    }
    let isInterrupted: Bool =
      relative >= ComparisonOverview.minimumAvailability && calls.failed * 100 <= calls.tried
    self =
      share < 0.05 ? .absent : relative >= 0.95 ? .full : isInterrupted ? .interrupted : .partial
  }
}
