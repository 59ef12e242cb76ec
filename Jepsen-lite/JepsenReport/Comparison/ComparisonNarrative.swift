internal import JepsenHistory

/// Summarizes each keyspace's availability, lost writes, staleness and convergence in sentences.
struct ComparisonNarrative {
  static let lastWriteWins = "A keyspace in which the last write wins allows such losses."
  /// The replication factor of a `kvnode` cluster that has at least as many nodes.
  private static let defaultReplication = 3

  let record: ComparisonRecord
  let analysis: ComparisonAnalysis
  /// False if the clients were not placed at the nodes.
  var namesSides = true

  /// Describes the failure, as in `n3 cut off from n1, n2, for 60 s`.
  var failure: String {
    let faults = record.run.faults
    guard let first = faults.first else { return "no failure" }
    let length = Double(first.endNanoseconds - first.startNanoseconds) / 1e9
    let seconds = Numbers.decimal(length, abs(length - length.rounded()) < 0.05 ? 0 : 1)
    guard faults.count == 1 else {
      return "\(faults.count) faults (\(record.run.nemeses.joined(separator: ", ")))"
    }
    return "\(first.summary), for \(seconds) s"
  }

  /// States the replication factor, and how it affects the results.
  var cluster: String {
    let run = record.run
    let usual = min(run.nodes, Self.defaultReplication)
    var text =
      "Cluster: \(run.nodes) node\(run.nodes == 1 ? "" : "s"), "
      + "replication factor \(run.replication)."
    if run.replication != usual {
      text += " The default of kvnode is \(usual), which --replication \(usual) selects."
    }
    if run.replication < run.nodes {
      text += " Each node stores only some keys, so a fault can stop some keys on either side."
    }
    return text
  }

  /// Explains how the clients of a dead node can be served. Empty if no node was down.
  var failover: [String] {
    let nodes = analysis.downtime.nodes
    guard namesSides, !nodes.isEmpty else { return [] }
    return [
      "While \(nodes.map { "n\($0)" }.joined(separator: " or ")) was down, it served nothing, "
        + "and its clients tried the other nodes."
    ]
  }

  func sentences(_ at: Int) -> [String] {
    service(at) + [loss(at), age(at), convergence(at)].compactMap(\.self)
  }

  /// Returns one sentence per side, about the calls that were in flight during the faults.
  func service(_ at: Int) -> [String] {
    zip(analysis.sides, analysis.cells[at][analysis.during]).enumerated().map { number, side in
      let opening =
        number > 0 || analysis.phases.count == 1
        ? "Clients" : "During the fault\(record.run.faults.count == 1 ? "" : "s"), clients"
      let served = Self.served(side.1.calls, analysis.availability[at][number].clients)
      return "\(opening) \(namesSides ? "at \(side.0.name) " : "")\(served)."
    }
  }

  private static func served(_ calls: ComparisonAnalysis.CallCounts, _ share: Double?) -> String {
    guard calls.tried > 0 else { return "made no calls" }
    let all = "\(Numbers.grouped(calls.tried)) call\(calls.tried == 1 ? "" : "s")"
    guard share != 0 else {
      let rest = ", and \(calls.answered) completed across the start or the end of a fault"
      return "were not served: \(Numbers.grouped(calls.failed)) of \(all) failed"
        + (calls.answered > 0 ? rest : "")
    }
    let availability = share.flatMap { $0 < 1 ? Numbers.percent($0) : nil }
    return "completed \(Numbers.grouped(calls.answered)) of \(all)"
      + (calls.slow > 0 ? ", \(Numbers.grouped(calls.slow)) of them in over \(Numbers.slow)" : "")
      + (availability.map { ", for an availability of \($0)" } ?? "")
  }

  func loss(_ at: Int) -> String? {
    let keyspace = record.keyspaces[at]
    let additions = keyspace.additions
    guard additions.acknowledged > 0 else { return nil }
    let all = Numbers.grouped(additions.acknowledged)
    guard !additions.lost.isEmpty else {
      return "None of \(all) acknowledged updates was lost."
    }
    let losses = LossCounts(additions, record.run.faults)
    let parts = Guarantees.LossCause.allCases.compactMap { cause -> String? in
      let count = losses[cause]
      guard count > 0 else {
        return cause == .fault && !record.run.faults.isEmpty ? "None was lost to the fault." : nil
      }
      return "\(Numbers.grouped(count)) \(count == 1 ? "was" : "were") lost \(cause.reason)."
    }
    return "The store acknowledged \(all) updates. \(parts.joined(separator: " ")) "
      + (keyspace.lastWriteWins ? Self.lastWriteWins : "This keyspace must not lose any.")
  }

  private func age(_ at: Int) -> String? {
    let staleness = record.keyspaces[at].staleness
    guard let oldest = staleness.times.last else { return nil }
    let stale = staleness.staleReads
    guard stale > 0 else { return "No read of a set was stale." }
    let onlyLost = stale - record.keyspaces[at].survivorStaleness.staleReads
    let hasLosses = onlyLost > 0 && !record.keyspaces[at].additions.lost.isEmpty
    return "\(Numbers.grouped(stale)) of \(Numbers.grouped(staleness.versions.count)) reads of the "
      + "sets \(stale == 1 ? "was" : "were") stale, by at most \(Numbers.duration(oldest))."
      + (hasLosses ? " \(Numbers.grouped(onlyLost)) of them missed only lost updates." : "")
  }

  private func convergence(_ at: Int) -> String? {
    let keyspace = record.keyspaces[at]
    guard keyspace.probeRecords > 0, !record.run.faults.isEmpty else { return nil }
    guard let time = keyspace.convergenceNanoseconds else {
      return "The replicas did not converge in time."
    }
    return "The replicas converged within \(Numbers.duration(time)) after the last fault."
  }
}
