internal import JepsenHistory

/// Summarizes each keyspace's availability, lost writes, staleness and convergence in sentences.
struct ComparisonNarrative {
  static let lastWriteWins = "A keyspace in which the last write wins allows such losses."
  static let availability: String =
    "Availability is the share of time in which the clients' calls completed within a second."
  /// A machine is busy if more than this share of the calls before the fault failed or was slow.
  private static let busyShare: Double = 0.1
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

  /// Warns that the machine has affected the figures. Empty if there is no sign of that.
  var machine: [String] {
    let before = analysis.during == 0 ? [] : analysis.cells.flatMap { $0[0].map(\.calls) }
    let tried: Int = before.reduce(0) { $0 + $1.tried }
    let late: Int = before.reduce(0) { $0 + $1.slow + $1.failed }
    var signs: [String] = []
    if record.stalledNanoseconds > 0 {
      signs.append("it stalled the cluster for \(Numbers.seconds(record.stalledNanoseconds))")
    }
    if Double(late) > Self.busyShare * Double(tried) {
      signs.append(
        "\(Numbers.grouped(late)) of \(Numbers.grouped(tried)) calls before the fault failed or "
          + "took over \(Numbers.slow)")
    }
    guard !signs.isEmpty else { return [] }
    return [
      "The machine was busy: \(signs.joined(separator: ", and ")). An idle machine has a higher "
        + "availability, lower latencies and fewer races. Below, \"served\" means as well as "
        + "before the fault."
    ]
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
    service(at) + [loss(at), increments(at), age(at), convergence(at)].compactMap(\.self)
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
    let slow: String = Numbers.grouped(calls.slow)
    guard let share, share < 1 else {
      return "completed \(Numbers.grouped(calls.answered)) of \(all)"
        + (calls.slow > 0 ? ", \(slow) of them in over \(Numbers.slow)" : "")
    }
    // A share of completed calls would look like a second figure for the availability.
    return "had an availability of \(Numbers.percent(share)), with "
      + "\(Numbers.grouped(calls.failed)) failed and \(slow) slow calls"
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

  private func increments(_ at: Int) -> String? {
    let counts: Guarantees.AdditionCounts = record.keyspaces[at].increments
    guard counts.acknowledged > 0 else { return nil }
    return "The counters lost \(counts.lost.isEmpty ? "none" : Numbers.grouped(counts.lost.count)) "
      + "of \(Numbers.grouped(counts.acknowledged)) acknowledged increments."
  }

  private func age(_ at: Int) -> String? {
    let staleness = record.keyspaces[at].staleness
    guard let oldest = staleness.times.last else { return nil }
    let stale = staleness.staleReads
    let raced: Int = record.keyspaces[at].racedReads
    let races: String =
      raced == 0
      ? ""
      : " Updates lost in client races were missing from \(Numbers.grouped(raced)) "
        + "\(stale > 0 ? "other " : "")read\(raced == 1 ? "" : "s")."
    guard stale > 0 else { return "No read of a set was stale." + races }
    return "\(Numbers.grouped(stale)) of \(Numbers.grouped(staleness.versions.count)) reads of the "
      + "sets \(stale == 1 ? "was" : "were") stale, by at most \(Numbers.duration(oldest))." + races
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
