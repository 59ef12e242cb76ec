internal import JepsenCluster
internal import JepsenHistory

/// The part of `WorkflowCheck` for journals, which are lists of unique lines. Workflows append to
/// them, and so do other clients, whose lines can keep a workflow's line from being removed.
struct JournalCheck {
  private struct Line {
    var text: HistoryValue
    /// The operation that appended the line, or that reported the outcome of its workflow.
    var operation: HistoryOperation
    var mustRemain: Bool
  }

  private let history: [HistoryOperation]
  /// The lines whose presence is decided, by journal.
  private var lines: [String: [Line]] = [:]
  /// The journals that a client may have written outside a workflow.
  private var contested: Set<String> = []

  init(_ history: [HistoryOperation]) {
    self.history = history
    for append in history where append.kind == .append && append.mayHaveApplied {
      contested.insert(append.key)
      guard append.outcome == .ok, let text = append.value else { continue }
      lines[append.key, default: []].append(Line(text: text, operation: append, mustRemain: true))
    }
  }

  func isContested(_ journal: String) -> Bool { contested.contains(journal) }

  /// Records the outcome of a workflow that appends `texts` to a journal.
  mutating func note(
    _ texts: [HistoryValue], in journal: String, _ end: WorkflowEnd, by operation: HistoryOperation
  ) {
    // The line of a resolved workflow may remain only if another client has built on it.
    if end == .resolved, isContested(journal) { return }
    lines[journal, default: []] += texts.map {
      Line(text: $0, operation: operation, mustRemain: end == .completed)
    }
  }

  func check() throws(Violation) {
    for read in history where read.kind == .read && read.outcome == .ok {
      guard case .list(let found)? = read.value else { continue }
      var seen: Set<HistoryValue> = []
      if let repeated = found.first(where: { !seen.insert($0).inserted }) {
        throw Violation(
          read.key, [read],
          "a step took effect twice: journal \(read.key) repeats the line \(repeated.json)")
      }
      for line in lines[read.key] ?? []
      where line.operation.precedes(read) && seen.contains(line.text) != line.mustRemain {
        throw Violation(
          read.key, [line.operation, read],
          line.mustRemain
            ? "journal \(read.key) lacks the acknowledged line \(line.text.json)"
            : "an effect of the compensated workflow \(line.operation.key) remains: journal "
              + "\(read.key) has the line \(line.text.json)")
      }
    }
  }
}
