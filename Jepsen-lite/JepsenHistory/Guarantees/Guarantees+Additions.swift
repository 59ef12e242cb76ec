/// Session guarantees for sets, lists and counters that are only ever added to.
extension Guarantees {
  /// Checks monotonic reads for each process. A later list must have the earlier list as a prefix,
  /// a later set must contain the earlier set, and a counter without negative adds must not
  /// decrease.
  func examineGrowth(_ key: KeyHistory, _ findings: inout Findings) {
    let isList = key.additions.contains { history[$0].kind == .append }
    let canFall = key.additions.contains { (history[$0].value?.integer ?? 0) < 0 }
    for own in byProcess(key.reads) {
      for (earlier, later) in zip(own, own.dropFirst()) {
        findings.examined += 1
        let problem: String?
        switch (history[earlier].value, history[later].value) {
        case (.list(let before), let after):
          let after = after.flatMap { $0.elements } ?? []
          if isList {
            problem = after.starts(with: before) ? nil : "does not extend the earlier list"
          } else {
            problem = Set(after).isSuperset(of: before) ? nil : "lacks an element read earlier"
          }
        case (.integer(let before), let after) where !canFall:
          problem = (after?.integer ?? 0) >= before ? nil : "is lower than the earlier value"
        default: problem = nil
        }
        guard let problem else { continue }
        findings.violated(
          witness(key.key, [earlier, later]) { names in
            [
              "Non-monotonic read: process \(history[later].process) ran \(names[later] ?? "")"
                + " after \(names[earlier] ?? ""), but the later result \(problem)."
            ]
          })
      }
    }
  }

  /// Checks that each process reads its own acknowledged additions.
  func examineOwnAdditions(_ key: KeyHistory, _ findings: inout Findings) {
    let canFall = key.additions.contains { (history[$0].value?.integer ?? 0) < 0 }
    for own in byProcess(key.operations) {
      var added: [Int] = []
      // Index the process's own elements, so that a read can be checked by counting how many of
      // them it contains. The cost is then linear in the size of the read.
      var positions: [HistoryValue: Int] = [:]
      var sum: Int64 = 0
      for source in own where history[source].outcome == .ok {
        let operation = history[source]
        guard operation.kind == .read else {
          if let element = operation.value, positions[element] == nil {
            positions[element] = added.count
            added.append(source)
          }
          sum &+= operation.value?.integer ?? 0
          continue
        }
        guard !added.isEmpty else { continue }
        findings.examined += 1
        let isNumber = operation.value?.integer != nil
        // An absent value may be a counter that is still 0.
        if isNumber || (operation.value == nil && added.allSatisfy { history[$0].isNumberAdded }) {
          if !canFall, (operation.value?.integer ?? 0) < sum {
            findings.violated(ownWitness(key, added[0], source, "is too low to include"))
          }
          continue
        }
        let found = Set((operation.value?.elements ?? []).compactMap { positions[$0] })
        if found.count < added.count,
          let first = added.indices.first(where: { !found.contains($0) })
        {
          findings.violated(ownWitness(key, added[first], source, "does not include"))
        }
      }
    }
  }

  private func ownWitness(
    _ key: KeyHistory, _ addition: Int, _ read: Int, _ what: String
  ) -> Witness {
    witness(key.key, [addition, read]) { names in
      [
        "process \(history[read].process) missed its own write: \(names[addition] ?? "") was"
          + " acknowledged, but the result of \(names[read] ?? "") \(what) it."
      ]
    }
  }
}

extension HistoryValue {
  var elements: [HistoryValue]? {
    if case .list(let elements) = self { elements } else { nil }
  }
}
