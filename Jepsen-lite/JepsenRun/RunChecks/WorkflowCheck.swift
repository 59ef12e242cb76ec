internal import JepsenCluster
internal import JepsenHistory

/// Checks that every workflow (saga) is either completed or compensated, exactly once. Each
/// counter's final value must equal the result of the completed workflows, unless a workflow with
/// an unknown outcome uses it. No counter may ever be negative. No read may see a record created by
/// a workflow that was compensated. A workflow may end as resolved only if another client has
/// written one of its journals (see `JournalCheck`).
struct WorkflowCheck {
  static let name = "workflows end whole or undone"

  private let history: [HistoryOperation]
  private let finalFrom: UInt64
  /// For each workflow ID, the operation that reported the workflow's outcome.
  private var ends: [String: HistoryOperation] = [:]
  /// For each workflow ID that may have started, the changes that the workflow makes.
  private var started: [String: HistoryValue] = [:]
  private var counts: [WorkflowEnd: Int] = [:]
  /// The expected final value of each counter and record.
  private var expected: [String: HistoryValue] = [:]
  /// Keys of the records created by compensated workflows. No read may ever see them.
  private var compensatedRecords: Set<String> = []
  private var journals: JournalCheck

  init(_ history: [HistoryOperation], finalFrom: UInt64) {
    self.history = history
    self.finalFrom = finalFrom
    journals = JournalCheck(history)
  }

  mutating func verdict() -> Verdict {
    for operation in history where operation.kind == .write {
      expected[operation.key] = operation.value
    }
    for operation in history where operation.kind == .transfer {
      if operation.outcome == .ok || operation.outcome == .unknown {
        started[operation.key] = operation.value
      }
      guard operation.outcome == .ok else { continue }
      if let violation = note(operation) { return violation }
    }
    do throws(Violation) {
      try journals.check()
    } catch {
      return violated(error.operations, error.text)
    }
    let open = started.keys.filter { ends[$0] == nil }
    // Keys changed by a workflow with an unknown outcome have no predictable final value.
    let uncertain = Set(open.flatMap { Self.changes(of: started[$0]).map(\.name) })
    var unread = expected.filter { $0.value.integer != nil && !uncertain.contains($0.key) }
    if let violation = checkReads(uncertain, &unread) { return violation }
    let text =
      "\(counts[.completed, default: 0]) workflows completed, "
      + "\(counts[.undone, default: 0]) were compensated and \(counts[.resolved, default: 0]) "
      + "ended as resolved; none reported two different outcomes"
    guard open.isEmpty, unread.isEmpty else {
      return Verdict(
        Self.name, .unknown, method: "counting",
        text: text + "; \(open.count) workflows have an unknown outcome, and \(unread.count) "
          + "counters have no final read.")
    }
    return Verdict(
      Self.name, ends.isEmpty ? .invalid : .passed, method: "counting", text: text + ".")
  }

  /// Records a workflow's outcome. Returns a violation if the workflow needs an operator without a
  /// reason, or if an earlier operation reported a different outcome.
  private mutating func note(_ operation: HistoryOperation) -> Verdict? {
    let isContested = Self.changes(of: operation.value).contains { journals.isContested($0.name) }
    guard let end = operation.result?.text.flatMap({ WorkflowEnd(rawValue: $0) }), end != .stuck,
      end != .resolved || isContested
    else {
      return violated(
        [operation], "workflow \(operation.key) was neither completed nor compensated")
    }
    if let before = ends[operation.key] {
      guard before.result == operation.result else {
        return violated(
          [before, operation], "workflow \(operation.key) reported two different outcomes")
      }
      return nil
    }
    ends[operation.key] = operation
    counts[end, default: 0] += 1
    for change in Self.changes(of: operation.value) {
      switch (change.value, end) {
      case (.integer(let delta), .completed):
        let before = expected[change.name]?.integer ?? 0
        expected[change.name] = .integer(before + delta)
      case (.text, .completed): expected[change.name] = change.value
      case (.text, _): compensatedRecords.insert(change.name)
      case (.list(let lines), _): journals.note(lines, in: change.name, end, by: operation)
      default: break
      }
    }
    return nil
  }

  private static func changes(of value: HistoryValue?) -> [HistoryValue.Field] {
    if case .map(let changes)? = value { changes } else { [] }
  }

  /// Checks all reads. `unread` holds the counters that still need a final read; each final read
  /// removes its key.
  private func checkReads(
    _ uncertain: Set<String>, _ unread: inout [String: HistoryValue]
  ) -> Verdict? {
    for read in history where read.kind == .read && read.outcome == .ok {
      if case .list? = read.value { continue }
      if read.value != nil, compensatedRecords.contains(read.key) {
        return violated(
          [read],
          "a read saw record \(read.key), although the workflow that created it was compensated")
      }
      if case .integer(let sum)? = read.value, sum < 0 {
        return violated([read], "counter \(read.key) was negative: \(sum)")
      }
      guard read.startNanoseconds >= finalFrom else { continue }
      unread[read.key] = nil
      guard !uncertain.contains(read.key), read.value != expected[read.key] else { continue }
      func text(_ value: HistoryValue?) -> String { value?.json ?? "absent" }
      return violated(
        [read],
        "the final value of key \(read.key) is \(text(read.value)), but the completed workflows "
          + "should have left it at \(text(expected[read.key]))")
    }
    return nil
  }

  private func violated(_ operations: [HistoryOperation], _ text: String) -> Verdict {
    Verdict(
      Self.name, .violated, method: "counting", text: text + ".",
      witness: Witness(key: operations[0].key, operations: operations, explanation: [text + "."]))
  }
}
