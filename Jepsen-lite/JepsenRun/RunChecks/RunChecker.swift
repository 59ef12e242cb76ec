internal import JepsenHistory
internal import JepsenTransactions
internal import KVBase

/// Runs a workload's checks on the history of a run.
struct RunChecker {
  private let history: [HistoryOperation]
  /// Start time of the final reads, which follow the load and the healing of the cluster.
  private let finalFrom: UInt64
  private let guarantees: Guarantees
  private var checker = LinearizabilityChecker(bounds: .init())

  init(_ history: [HistoryOperation], finalFrom: UInt64) {
    self.history = history
    self.finalFrom = finalFrom
    guarantees = Guarantees(history)
  }

  func verdicts(of checks: [Check]) -> [Verdict] { checks.flatMap { verdicts(of: $0) } }

  private func verdicts(of check: Check) -> [Verdict] {
    switch check {
    case .linearizable(let model): [checker.check(history, model: model)]
    case .scans: [ScanCheck.verdict(history, checker)]
    case .workflows: [workflows]
    case .charges: [ChargeCheck.verdict(history)]
    case .fencing(let lease): locks(lease)
    case .leasedLocks: [LeasedLockCheck.verdict(history)]
    case .listAppend: [ListAppendChecker.check(history)]
    case .registerTransactions: [RWRegisterChecker.check(history, seconds: 120)]
    case .audits(let ofSagas): [AuditCheck.verdict(history, ofSagas: ofSagas, finalFrom: finalFrom)]
    case .watches: [WatchCheck.verdict(history)]
    case .expiry: [ExpiryCheck.verdict(history, finalFrom: finalFrom)]
    case .queue(let redelivers):
      [QueueCheck.verdict(history, redelivers: redelivers, finalFrom: finalFrom)]
    case .versionOrder(let total):
      [VersionOrderCheck.verdict(history, total: total, finalFrom: finalFrom)]
    case .noLostWrites: [guarantees.noLostWrites(finalFrom: finalFrom)]
    case .of(let part, let check):
      RunChecker(history.filter(part.has), finalFrom: finalFrom).verdicts(of: check)
    case .overriddenWrites: [overriddenWrites]
    case .ifLinearizable(let model): [ifLinearizable(model)]
    case .lostAdditions: [lostAdditions]
    case .setStaleness(let ignoresRaces):
      [
        staleness(
          guarantees.setStaleness(finalFrom: finalFrom, ignoresRaces: ignoresRaces), of: "sets")
      ]
    case .merges(let model, let rules, let isQuorum):
      rules.map(MergeCheck(history, of: model, isQuorum: isQuorum, finalFrom: finalFrom).verdict)
    case .noResurrection: [guarantees.noResurrection()]
    case .readYourWrites: [guarantees.readYourWrites()]
    case .monotonicReads: [guarantees.monotonicReads()]
    case .sessionOrder: [guarantees.writesInOrder()]
    case .staleness:
      [
        staleness(
          Guarantees(history.filter { $0.startNanoseconds < finalFrom }).staleness(), of: "records")
      ]
    case .maximumAge(let age):
      [guarantees.timeStaleness(boundNanoseconds: UInt64(age / .nanoseconds(1)))]
    }
  }

  private func locks(_ lease: Duration) -> [Verdict] {
    var checker = checker
    checker.lockLeaseNanoseconds = UInt64(lease / .nanoseconds(1))
    return [checker.check(history, model: .locks), FencingCheck.verdict(history, checker)]
  }

  private var workflows: Verdict {
    var check = WorkflowCheck(history, finalFrom: finalFrom)
    return check.verdict()
  }

  /// Counts lost writes without failing the run. Under last-write-wins, timestamps decide, so a
  /// write may lose even to a write that ended before it started.
  private var overriddenWrites: Verdict {
    let found = guarantees.noLostWrites(finalFrom: finalFrom)
    return Verdict(
      "overridden writes are counted", found.status == .violated ? .passed : found.status,
      method: found.method, text: found.text, witness: found.witness)
  }

  private func ifLinearizable(_ model: LinearizabilityChecker.Model) -> Verdict {
    var verdict = checker.check(history, model: model)
    verdict.isGuaranteed = false
    return verdict
  }

  /// Counts the additions lost under last-write-wins, which happens when two clients read a set and
  /// each writes it back with one more element.
  private var lostAdditions: Verdict {
    let name = "lost additions are counted"
    let found = guarantees.additions(finalFrom: finalFrom)
    guard found.acknowledged > 0, found.unread == 0 else {
      return Verdict(
        name, found.unread > 0 ? .unknown : .invalid, method: "counting",
        text: found.unread > 0
          ? "can't check for lost set elements, because \(found.unread) sets have no final read"
          : "nothing to check: no addition to a set was acknowledged")
    }
    var verdict = Verdict(
      name, .passed, method: "counting",
      text: "\(found.lost.count) of \(found.acknowledged) acknowledged additions were lost.")
    if found.emptied > 0 {
      verdict.status = .violated
      verdict.text +=
        " \(found.emptied) sets are empty, though additions to them were acknowledged."
    }
    guard let first = found.lost.first else { return verdict }
    let operations = [first.write] + (first.survivor.map { [$0] } ?? [])
    var explanation = [
      "\(first.write.summary) was acknowledged but is missing from the final read."
    ]
    if !first.isRace {
      explanation.append("No surviving addition overlapped it, so it was not lost in a race.")
    } else if let survivor = first.survivor {
      explanation.append("That addition probably raced with \(survivor.summary), which survived.")
    }
    verdict.witness = Witness(
      key: first.write.key,
      operations: operations.sorted { $0.startNanoseconds < $1.startNanoseconds },
      explanation: explanation)
    return verdict
  }

  /// Reports how stale the reads were. The only guarantee checked is that every value read had been
  /// written.
  private func staleness(_ found: Guarantees.Staleness, of what: String) -> Verdict {
    let name = "staleness is measured"
    guard let oldest = found.times.last, let furthest = found.versions.last else {
      return Verdict(name, .invalid, method: "counting", text: "there were no reads to examine")
    }
    let stale = found.versions.count { $0 > 0 }
    func milliseconds(_ percent: Double) -> UInt64 {
      (found.times.quantile(percent / 100) ?? 0) / 1_000_000
    }
    let text =
      "\(stale) of \(found.versions.count) reads of \(what) were stale; staleness: "
      + "p50 \(milliseconds(50)) ms, "
      + "p99 \(milliseconds(99)) ms, max \(oldest / 1_000_000) ms; "
      + "reads were at most \(furthest) writes behind"
    guard found.unwritten == 0 else {
      return Verdict(
        name, .violated, method: "counting",
        text: "\(found.unwritten) reads returned a value that had not been written; " + text + ".")
    }
    return Verdict(name, .passed, method: "counting", text: text + ".")
  }
}
