/// The result of one check on a run or a history.
package struct Verdict: Hashable, Sendable {
  package enum Status: String, Hashable, Sendable {
    case passed
    case violated
    /// The check could not reach a decision, so nothing can be concluded.
    case unknown
    /// The run or history proves nothing. For example, a fault had no effect, too few operations
    /// succeeded, the cluster did not recover, or the history could not be interpreted.
    case invalid
  }

  /// Name of the check, such as `linearizability of registers`, `no acknowledged write lost` or
  /// `convergence`. Programs read it from JSON and XML, so it never changes. People see `title`.
  package var name: String
  package var status: Status
  /// The algorithm that decided the check, such as `zones`, `depth-first search` or `counting`.
  package var method: String
  /// The findings in one or more sentences, with numbers.
  package var text: String
  /// A set of operations that demonstrates the violation, if the check produced one. The
  /// linearizability checks try to shrink the set until no operation can be left out.
  package var witness: Witness?
  /// False if the system does not guarantee this property. The verdict is then informational.
  package var isGuaranteed = true
  /// Whether the check did not pass because the machine stalled the cluster.
  package var wasMachineBusy = false

  package init(
    _ name: String, _ status: Status, method: String, text: String, witness: Witness? = nil
  ) {
    self.name = name
    self.status = status
    self.method = method
    self.text = text
    self.witness = witness
  }

  /// The name for display.
  package var title: String { Self.titles[name] ?? name }

  private static let titles = [
    "all replicas equal": "replicas have the same state",
    "all replicas know one leader": "replicas agree on their leader",
    "ap replicas come to rest": "ap replicas have received every write",
    "at most one leader a term": "each election had at most one winner",
    "commits only rise": "no commit was undone",
    "heals": "the cluster recovered after the faults",
    "members changed": "membership changes completed",
    "no resurrection of a delete": "no deleted value returned",
    "nodes end only by faults": "no node exited unexpectedly",
    "replicas are where the map says": "replicas are on their assigned nodes",
    "the run is a test": "enough operations and faults took effect",
    "workflows end whole or undone": "sagas were completed or compensated",
  ]

  /// The status for display. A violation of a property that is not guaranteed reads `allowed`.
  package var statusLabel: String {
    status == .violated && !isGuaranteed ? "allowed" : status.rawValue
  }
}

/// A set of operations, usually small, that is sufficient to demonstrate a violation.
package struct Witness: Hashable, Sendable {
  package var key: String
  /// Sorted by start time, except that `FencingCheck` lists them in version order, and
  /// the checkers of transactions in the order of their explanation.
  package var operations: [HistoryOperation]
  /// Sentences that explain, step by step, why the operations are a violation.
  package var explanation: [String]
  /// The labels of a dependency cycle among the first operations, or empty. Dependency `i` leads
  /// from operation `i` to the next, and the last one leads back to the first operation.
  package var cycle: [String] = []

  /// Whether the operations may involve other keys than `key`.
  package var spansKeys: Bool { !cycle.isEmpty || operations.contains { $0.kind == .txn } }

  package init(key: String, operations: [HistoryOperation], explanation: [String]) {
    self.key = key
    self.operations = operations
    self.explanation = explanation
  }
}
