internal import JepsenHistory

/// Checks the records that are guarded by locks with fencing tokens. As a record's version
/// increases, the tokens of its writers must never decrease. Each record must also be a
/// linearizable register. `LockModel` checks the locks themselves.
enum FencingCheck {
  static let name = "writes under locks are fenced"

  private struct Observation {
    var version: UInt64
    var token: Int64
    var operation: HistoryOperation
  }

  static func verdict(
    _ history: [HistoryOperation], _ checker: LinearizabilityChecker
  ) -> Verdict {
    let guarded = history.filter { $0.kind == .read || $0.kind == .write }
    var seen: [String: [Observation]] = [:]
    for operation in guarded where operation.outcome == .ok {
      guard let version = operation.index, let text = operation.value?.text else { continue }
      guard let token = Int64(text.prefix { $0 != ":" }) else {
        return violated(
          operation.key, [operation],
          "a record guarded by a lock holds a value without a fencing token")
      }
      seen[operation.key, default: []].append(
        Observation(version: version, token: token, operation: operation))
    }
    for key in seen.keys.sorted() {
      let order = (seen[key] ?? []).sorted { $0.version < $1.version }
      for (older, newer) in zip(order, order.dropFirst()) where newer.token < older.token {
        return violated(
          key, [older.operation, newer.operation],
          "stale fencing token accepted: the record guarded by lock \(key) accepted a write with "
            + "token \(newer.token) after a write with the higher token \(older.token)")
      }
    }
    var verdict = checker.check(guarded, model: .register)
    verdict.name = name
    if verdict.status == .passed {
      let writes = guarded.count { $0.kind == .write && $0.outcome == .ok }
      verdict.text =
        "\(writes) writes under locks, none with a lower fencing token than an earlier write."
    }
    return verdict
  }

  private static func violated(
    _ key: String, _ operations: [HistoryOperation], _ text: String
  ) -> Verdict {
    Verdict(
      name, .violated, method: "comparing fencing tokens in version order", text: text,
      witness: Witness(key: key, operations: operations, explanation: [text + "."]))
  }
}
