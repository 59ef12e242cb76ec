internal import JepsenHistory
internal import JepsenReport

/// Writes a run's reports to its output directory.
enum RunReports {
  /// Returns whether all files were written.
  static func write(_ record: RunRecord, _ arguments: RunArguments, _ folder: RunFolder) -> Bool {
    let network = network(record, arguments)
    var stored = record
    stored.command = arguments.command
    var wroteAll = true
    for (name, text) in [
      ("report.html", Report.html(record, network: network)),
      ("report.txt", Report.text(record, network: network)),
      ("summary.json", Report.summaryJSON(record)), ("junit.xml", Report.junit(record)),
      ("row.md", Report.tableHead + Report.tableRow(record)),
      (StoredRun.file, StoredRun.text(stored)),
      (StoredRun.schedule, schedule(record.faults)),
    ] where !folder.write(name, text) {
      wroteAll = false
    }
    let lost = lostWrites(record)
    if !lost.isEmpty, !folder.write(lostFile, lost) { wroteAll = false }
    return wroteAll
  }

  static func network(_ record: RunRecord, _ arguments: RunArguments) -> NetworkView {
    NetworkView(cuts: NodeCuts.all(in: record), hasLocalClients: arguments.hasLocalClients)
  }

  static let lostFile = "lost.jsonl"

  /// Returns a JSON line for each acknowledged write that was lost. The line also has the competing
  /// write that survived, if there is one.
  private static func lostWrites(_ record: RunRecord) -> String {
    let guarantees = Guarantees(record.history)
    let lost =
      guarantees.additions(finalFrom: record.finalNanoseconds).lost
      + guarantees.lostWrites(finalFrom: record.finalNanoseconds)
    return lost.map { $0.jsonLine + "\n" }.joined()
  }

  /// Formats the injected faults as a schedule that can be replayed.
  static func schedule(_ faults: [FaultRecord]) -> String {
    let done = faults.filter { !$0.scheduleLine.isEmpty }.sorted {
      $0.startNanoseconds < $1.startNanoseconds
    }
    return done.map { "\($0.scheduleLine)\n" }.joined()
  }
}
