internal import KVBase
internal import KVWire

/// Checks on the state of the ap replicas, as reported by the nodes at about the same time.
struct APReports {
  private let reports: [NodeReport]

  init(_ reports: [NodeReport]) { self.reports = reports }

  /// Describes a node that is quarantined, meaning that it refuses to coordinate ap writes. `nil`
  /// if no node is quarantined.
  var quarantine: String? {
    reports.first { !$0.apReport.quarantine.isEmpty }.map {
      "node \($0.node.rawValue) is not coordinating writes: \($0.apReport.quarantine)"
    }
  }

  /// Describes a node that cannot hold writes, or has not delivered all of them.
  var holderProblem: String? {
    for report in reports {
      guard let holder = report.holder, holder.state == .open else {
        return "node \(report.node.rawValue) cannot hold writes"
      }
      if holder.writes > 0 { return "node \(report.node.rawValue) holds \(holder.writes) writes" }
    }
    return nil
  }

  /// An alarm reports a wrong state, which no delay excuses.
  var hasAlarms: Bool { reports.contains { $0.apReport.alarms > 0 } }

  /// Checks the ap replicas after writes have stopped. There must be no alarms and no pending
  /// hints, and every write must be known to be on all of its replicas.
  func inspection(of nodes: Int) -> Inspection {
    let name = "ap replicas come to rest"
    let silent = nodes - reports.count
    if silent > 0 {
      return Inspection(
        name, isPassed: false, couldCheck: false,
        text: "\(silent) nodes did not report their status")
    }
    let problems = reports.compactMap { report in
      Self.problem(report.apReport).map { "n\(report.node.rawValue) \($0)" }
    }
    return Inspection(
      name, isPassed: problems.isEmpty,
      text: problems.isEmpty
        ? "no hints are pending, no ap alarm is active, and all replicas agree on all writes"
        : problems.joined(separator: "; "))
  }

  private static func problem(_ report: APReport) -> String? {
    if report.alarms > 0 { return "raised \(report.alarms) alarms that need an operator" }
    if let hint = report.hints.first {
      return "has pending hints for n\(hint.node.rawValue) (\(hint.keys) records)"
    }
    guard report.stableLagMilliseconds > 0 else { return nil }
    return "has not confirmed that the replicas converged: writes from the last "
      + "\(report.stableLagMilliseconds) ms may still be missing on some replicas"
  }
}
