/// A set of changes to several records that takes effect completely or not at all. A given `id`
/// starts the workflow at most once.
package struct Workflow: Hashable, Sendable {
  package enum Change: Hashable, Sendable {
    /// Adds to a counter, which must not fall below 0.
    case add(Int64)
    /// Creates a record that must not exist yet. The record is invisible until the workflow has
    /// ended.
    case create(String)
    /// Appends text to a record, which other clients can read and write meanwhile.
    case append(String)
  }

  package struct Step: Hashable, Sendable {
    package var key: String
    package var change: Change

    package init(_ key: String, _ change: Change) {
      self.key = key
      self.change = change
    }
  }

  package var id: String
  /// Once the last step has taken effect, the workflow can no longer be compensated.
  package var steps: [Step]

  package init(id: String, steps: [Step]) {
    self.id = id
    self.steps = steps
  }
}

/// The final result of a workflow.
package enum WorkflowEnd: String, Sendable {
  case completed
  /// The workflow was compensated, and none of its changes remain.
  case undone
  /// The workflow has ended, but some of its changes may remain.
  case resolved
  /// The workflow cannot continue without an operator.
  case stuck
}
