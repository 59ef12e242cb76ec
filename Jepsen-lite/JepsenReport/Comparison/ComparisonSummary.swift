internal import JepsenHistory
internal import KVBase

/// Renders a comparison as one JSON object.
struct ComparisonSummary {
  let record: ComparisonRecord

  var json: String {
    let run = record.run
    let analysis = ComparisonAnalysis(record)
    let quoted = JSON.quoted
    let keyspaces = record.keyspaces.enumerated().map { at, keyspace in
      keyspaceJSON(at, keyspace, analysis)
    }
    let faults = run.faults.map { fault in
      "{\"what\":\(quoted(fault.summary)),\"order\":\(quoted(fault.scheduleLine)),"
        + "\"nodes\":\(fault.nodes),\"start_ns\":\(fault.startNanoseconds),"
        + "\"end_ns\":\(fault.endNanoseconds),\"did_bite\":\(fault.tookEffect)}"
    }
    return """
      {"system":\(quoted(run.system)),"status":\(quoted(run.status.rawValue)),
      "nodes":\(run.nodes),"clients":\(run.clients),"asked_rate":\(run.rate),
      "replication":\(run.replication),
      "started_at":\(quoted(run.startedAt)),"load_ns":\(run.loadEndNanoseconds),
      \(HintReport.heldJSON(of: run)),
      "stalled_ns":\(record.stalledNanoseconds),
      "faults":[\(faults.joined(separator: ",\n"))],
      "keyspaces":[\(keyspaces.joined(separator: ",\n"))],
      "command":\(quoted(run.command))}

      """
  }

  /// Counts the lost additions that overlapped no other addition to their set, whether or not that
  /// one survived.
  private static func lostWithoutOverlap(_ keyspace: ComparedKeyspace) -> Int {
    let candidates = keyspace.history.filter {
      $0.kind == .add && ($0.isCompleted || $0.outcome == .unknown)
    }
    let byKey = Dictionary(grouping: candidates, by: \.key)
    return keyspace.additions.lost.map(\.write).count { lost in
      !byKey[lost.key, default: []].contains { other in
        other.value != lost.value && other.startNanoseconds <= (lost.endNanoseconds ?? .max)
          && lost.startNanoseconds <= (other.endNanoseconds ?? .max)
      }
    }
  }

  private static func overviewFields(
    _ keyspace: ComparedKeyspace, _ sides: [ComparisonAnalysis.Availability]
  ) -> String {
    func list(_ shares: [Double?]) -> String { shares.map(Numbers.json).joined(separator: ",") }
    let found = keyspace.linearizability
    let staleness = keyspace.staleness
    return """
      "linearizable":\(JSON.quoted(found.overall.rawValue)),\
      "registers_linearizable":\(found.registers.map { JSON.quoted($0.rawValue) } ?? "null"),
      "node_availability":[\(list(sides.map(\.nodes)))],\
      "client_availability":[\(list(sides.map(\.clients)))],
      "availability_before":[\(list(sides.map(\.before)))],
      "increments":\(keyspace.increments.acknowledged),\
      "lost_increments":\(keyspace.increments.lost.count),
      "staleness":{"reads":\(staleness.versions.count),"stale_reads":\(staleness.staleReads),\
      "oldest_ns":\(staleness.times.last ?? 0)},

      """
  }

  private func keyspaceJSON(
    _ at: Int, _ keyspace: ComparedKeyspace, _ analysis: ComparisonAnalysis
  ) -> String {
    let quoted = JSON.quoted
    func optional(_ number: UInt64?) -> String { number.map { String($0) } ?? "null" }
    var service: [String] = []
    for (phase, about) in analysis.phases.enumerated() {
      for (side, nodes) in analysis.sides.enumerated() {
        let cell = analysis.cells[at][phase][side]
        let availability = Numbers.json(share: cell.calls.fraction)
        service.append(
          "{\"phase\":\(quoted(about.name)),\"nodes\":\(nodes.nodes),"
            + "\"reads\":\(cell.reads.tried),\"reads_answered\":\(cell.reads.answered),"
            + "\"writes\":\(cell.writes.tried),\"writes_answered\":\(cell.writes.answered),"
            + "\"slow_calls\":\(cell.calls.slow),"
            + "\"p50_ns\":\(cell.median),\"p99_ns\":\(cell.p99),\"availability\":\(availability)}")
      }
    }
    let verdicts = keyspace.verdicts.map { verdict in
      "{\"name\":\(quoted(verdict.name)),\"status\":\(quoted(verdict.statusLabel)),"
        + "\"text\":\(quoted(verdict.text))}"
    }
    let staleness = keyspace.survivorStaleness
    let losses = LossCounts(keyspace.additions, record.run.faults)
    let lost = keyspace.additions.lost.map(\.jsonLine)
    return "{\"name\":\(quoted(keyspace.name)),\"service\":[\(service.joined(separator: ",\n"))],\n"
      + "\"recovery_ns\":[\(analysis.recoveries[at].map(optional).joined(separator: ","))],"
      + "\"during_p99_ns\":\(optional(analysis.duringP99[at])),"
      + "\"convergence_ns\":\(optional(keyspace.convergenceNanoseconds)),"
      + "\"additions\":\(keyspace.additions.acknowledged),"
      + "\"lost_without_race\":\(Self.lostWithoutOverlap(keyspace)),"
      + "\"lost_to_fault\":\(losses[.fault]),\"lost_to_lag\":\(losses[.lag]),"
      + "\"lost_in_races\":\(losses[.race]),"
      + "\"set_reads\":\(staleness.versions.count),"
      + "\"stale_set_reads\":\(staleness.staleReads),"
      + "\"oldest_ns\":\(staleness.times.last ?? 0),\n"
      + Self.overviewFields(keyspace, analysis.availability[at])
      + "\"lost_additions\":[\(lost.joined(separator: ",\n"))],\n"
      + "\"verdicts\":[\(verdicts.joined(separator: ",\n"))]}"
  }
}
