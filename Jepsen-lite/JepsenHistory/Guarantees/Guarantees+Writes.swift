extension Guarantees {
  /// Checks that no acknowledged write is lost. Every final read (one that starts at or after
  /// `finalFrom`) must reflect each write acknowledged before it, or a write that may have followed
  /// that write.
  ///
  /// A register must not return a value that a later acknowledged write replaced. A set or a list
  /// must contain every acknowledged element. A counter must equal the sum of the acknowledged
  /// adds, give or take the adds that may have taken effect. Sets, lists and counters are skipped
  /// if they are also overwritten or deleted.
  package func noLostWrites(finalFrom: UInt64) -> Verdict {
    var findings = Findings()
    var unread = 0
    for key in keys {
      let final = key.reads.filter { history[$0].startNanoseconds >= finalFrom }
      if final.isEmpty {
        unread += hasAcknowledged(key) ? 1 : 0
        continue
      }
      if key.isRegister {
        let before = AcknowledgedBefore(key.acknowledged)
        for read in final { findings.examineFresh(read, key, before, self) }
      } else {
        for read in final { examineAdditions(read, key, &findings) }
      }
    }
    let name = "no acknowledged write lost"
    let more = unread == 0 ? "" : "; \(unread) keys with acknowledged writes were not read"
    let verdict = findings.verdict(
      name, method: "counting", what: "final reads", fault: "lack an acknowledged write", more: more
    )
    if verdict.status == .passed && unread > 0 {
      return Verdict(name, .unknown, method: "counting", text: verdict.text)
    }
    return verdict
  }

  private func hasAcknowledged(_ key: KeyHistory) -> Bool {
    !key.acknowledged.isEmpty || key.additions.contains { history[$0].outcome == .ok }
  }

  /// Checks that deleted values do not reappear. A read that starts after a delete was acknowledged
  /// must not return a value written before the delete started.
  package func noResurrection() -> Verdict {
    var findings = Findings()
    for key in keys where key.isRegister && !key.deletes.isEmpty {
      let before = AcknowledgedBefore(key.deletes)
      for read in key.reads {
        guard before.newest(before: history[read].startNanoseconds) != nil else { continue }
        if history[read].value == nil {
          findings.examined += 1
        } else {
          findings.examineFresh(read, key, before, self)
        }
      }
    }
    return findings.verdict(
      "no resurrection of a delete", method: "counting", what: "reads after a delete",
      fault: "returned a deleted value")
  }

  /// Checks one final read of a set, a list or a counter.
  private func examineAdditions(_ read: Int, _ key: KeyHistory, _ findings: inout Findings) {
    // If the key is also overwritten or deleted, counting additions cannot predict its value.
    guard key.isAddOnly else { return }
    findings.examined += 1
    let value = history[read].value
    let start = history[read].startNanoseconds
    let done = key.additions.filter { history[$0].isAcknowledged(before: start) }
    if case .list(let elements) = value {
      checkElements(Set(elements), read, key, done, &findings)
    } else if let sum = value.map({ $0.integer }) ?? 0 {
      let open = key.additions.filter { !history[$0].isAcknowledged(before: start) }
      let sure = done.reduce(0) { $0 &+ (history[$1].value?.integer ?? 0) }
      let low = open.reduce(sure) { $0 &+ min(0, history[$1].value?.integer ?? 0) }
      let high = open.reduce(sure) { $0 &+ max(0, history[$1].value?.integer ?? 0) }
      if value == nil, done.contains(where: { !history[$0].isNumberAdded }) {
        checkElements([], read, key, done, &findings)
      } else if sum < low || sum > high {
        findings.violated(
          witness(key.key, [read]) { names in
            [
              "\(names[read] ?? "") returned \(sum), but the counter must be between \(low) and"
                + " \(high). The \(done.count) adds acknowledged before the read sum to \(sure),"
                + " and \(open.count) other adds may have taken effect."
            ]
          })
      }
    }
  }

  private func checkElements(
    _ elements: Set<HistoryValue>, _ read: Int, _ key: KeyHistory, _ done: [Int],
    _ findings: inout Findings
  ) {
    let lost = done.filter { source in
      history[source].value.map { !elements.contains($0) } ?? false
    }
    guard let first = lost.first else { return }
    findings.violated(
      witness(key.key, [first, read]) { names in
        [
          "Lost element: \(names[first] ?? "") was acknowledged before \(names[read] ?? "")"
            + " started, but the read lacks the added element. In total, the read lacks"
            + " \(lost.count) of the acknowledged elements."
        ]
      })
  }
}

extension Guarantees.Findings {
  /// Records a violation if `read` returned a value that had not been written, or that one of the
  /// acknowledged writes in `before` had already replaced.
  mutating func examineFresh(
    _ read: Int, _ key: KeyHistory, _ before: AcknowledgedBefore, _ guarantees: Guarantees
  ) {
    let operation = guarantees.history[read]
    examined += 1
    let end = operation.endNanoseconds ?? UInt64.max
    guard let old = key.lastWrite(of: operation.value, by: end) else {
      return violated(guarantees.unwrittenWitness(key.key, read: read))
    }
    if let new = before.newest(before: operation.startNanoseconds), new.start > old.end {
      violated(guarantees.staleWitness(key.key, read: read, old: old, new: new))
    }
  }
}

extension HistoryOperation {
  /// Whether the operation adds an integer, so that its key may be a counter.
  var isNumberAdded: Bool { kind == .add && value?.integer != nil }

  func isAcknowledged(before time: UInt64) -> Bool {
    outcome == .ok && (endNanoseconds ?? UInt64.max) < time
  }
}
