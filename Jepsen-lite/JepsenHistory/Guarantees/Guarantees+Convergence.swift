extension Guarantees {
  /// Checks that all replicas hold the same values after the faults have healed. For each key,
  /// compares one final read from each of `nodes`. A final read starts at or after `finalFrom` and
  /// records the node that served it.
  package func convergence(finalFrom: UInt64, nodes: [UInt32]) -> Verdict {
    let name = "convergence"
    var compared = 0
    var incomplete = 0
    var findings = Findings()
    for key in keys {
      var latest: [UInt32: Int] = [:]
      for read in key.reads where history[read].startNanoseconds >= finalFrom {
        if let node = history[read].node { latest[node] = read }
      }
      guard nodes.allSatisfy({ latest[$0] != nil }) else {
        incomplete += 1
        continue
      }
      compared += 1
      let reads = nodes.compactMap { latest[$0] }
      guard let first = reads.first else { continue }
      if let other = reads.first(where: { history[$0].value != history[first].value }) {
        findings.violated(
          witness(key.key, [first, other]) { names in
            [
              "The replicas differ: node \(history[first].node ?? 0) served \(names[first] ?? ""),"
                + " but node \(history[other].node ?? 0) served \(names[other] ?? "")."
            ]
          })
      }
    }
    let among = "on \(nodes.count) nodes"
    if findings.violations > 0 {
      return Verdict(
        name, .violated, method: "comparison",
        text: "\(findings.violations) of \(compared) keys differ \(among)",
        witness: findings.witness)
    }
    guard compared > 0 else {
      return Verdict(
        name, .invalid, method: "comparison",
        text: "no key has a final read from each of the \(nodes.count) nodes")
    }
    guard incomplete == 0 else {
      return Verdict(
        name, .unknown, method: "comparison",
        text: "\(compared) keys are equal \(among); \(incomplete) other keys could not be compared,"
          + " because they were not read from every node")
    }
    return Verdict(
      name, .passed, method: "comparison", text: "all \(compared) keys are equal \(among)")
  }
}

/// Thresholds that a history must meet for its checks to be meaningful. An outcome is "definite" if
/// it is anything but unknown.
package struct OutcomeMinimums: Sendable {
  /// Minimum fraction of operations with a definite outcome, overall and for each kind of
  /// operation.
  package var definiteShare = 0.5
  package var definiteSharePerKind = 0.1
  /// Minimum number of completed operations, overall and for each kind. An operation is completed
  /// if it succeeded or is a cas whose comparison failed.
  package var answered = 1
  package var answeredPerKind = 1
  /// Each kind of operation needs `okPerKind` successes. If there were few attempts, one success
  /// per `triesPerOK` attempts is enough. In either case, at least the fraction `okSharePerKind` of
  /// the attempts must succeed.
  package var okPerKind = 0
  package var triesPerOK = 20
  package var okSharePerKind = 0.0
  /// Kinds of operation that must have been attempted at least once.
  package var kinds: [HistoryOperation.Kind] = []

  package init() {}
}

extension OutcomeMinimums {
  func minimumOK(of tries: Int) -> Int {
    max(min(okPerKind, tries / max(triesPerOK, 1)), Int(okSharePerKind * Double(tries)))
  }
}

/// Counts the operations of a history by outcome.
package struct OutcomeCounts: Hashable, Sendable {
  package var total = 0
  package var ok = 0
  package var mismatched = 0
  package var refused = 0
  package var unknown = 0

  /// It is not generic, because another module could not specialize it.
  package init(_ operations: [HistoryOperation]) {
    for at in operations.indices { add(operations[at]) }
  }

  /// Counts each kind that occurs. It avoids a dictionary per operation, which would hash the name.
  package static func byKind(_ history: [HistoryOperation]) -> [HistoryOperation.Kind: Self] {
    var found: [(HistoryOperation.Kind, Self)] = []
    for at in history.indices {
      let kind = history[at].kind
      let position = found.firstIndex { $0.0 == kind } ?? found.count
      if position == found.count { found.append((kind, Self([]))) }
      found[position].1.add(history[at])
    }
    return Dictionary(uniqueKeysWithValues: found)
  }

  package mutating func add(_ operation: HistoryOperation) {
    total += 1
    switch operation.outcome {
    case .ok: ok += 1
    case .mismatch: mismatched += 1
    case .refused: refused += 1
    case .unknown: unknown += 1
    }
  }

  package var answered: Int { ok + mismatched }
  package var definite: Int { total - unknown }

  /// Returns `invalid` if the history does not meet `minimums`. Other checks could pass vacuously
  /// on such a history.
  package static func verdict(
    _ history: [HistoryOperation], _ minimums: OutcomeMinimums = OutcomeMinimums()
  ) -> Verdict {
    let name = "enough definite outcomes"
    let byKind = byKind(history)
    let all = OutcomeCounts(history)
    var problems = all.problems(
      "operations", share: minimums.definiteShare, answered: minimums.answered)
    for kind in HistoryOperation.Kind.allCases {
      guard let counts = byKind[kind] else {
        if minimums.kinds.contains(kind) {
          problems.append("no \(kind.rawValue) operation was attempted")
        }
        continue
      }
      problems += counts.problems(
        "\(kind.rawValue) operations", share: minimums.definiteSharePerKind,
        answered: minimums.answeredPerKind)
      let least = minimums.minimumOK(of: counts.total)
      if counts.ok < least {
        problems.append(
          "only \(counts.ok) of \(counts.total) \(kind.rawValue) operations succeeded "
            + "(minimum \(least))")
      }
    }
    let summary =
      "\(all.total) operations: \(all.ok) ok, \(all.mismatched) failed cas,"
      + " \(all.refused) refused, \(all.unknown) unknown"
    guard problems.isEmpty else {
      return Verdict(
        name, .invalid, method: "counting",
        text: problems.joined(separator: "; ") + " (\(summary))")
    }
    return Verdict(name, .passed, method: "counting", text: summary)
  }

  private func problems(_ what: String, share: Double, answered least: Int) -> [String] {
    var problems: [String] = []
    if answered < least {
      problems.append("only \(answered) of \(total) \(what) completed (minimum \(least))")
    }
    if total > 0, Double(definite) < share * Double(total) {
      let percent = Int((Double(definite) / Double(total) * 100).rounded(.down))
      problems.append(
        "only \(percent) % of \(total) \(what) have a definite outcome"
          + " (minimum \(Int(share * 100)) %)")
    }
    return problems
  }
}
