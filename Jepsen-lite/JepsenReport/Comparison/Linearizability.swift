/// Whether the history of a compared keyspace was linearizable, according to the checker.
package struct Linearizability: Sendable {
  package enum Answer: String, Sendable {
    case no
    case undecided
    case yes
  }

  package var sets = Answer.undecided
  /// `nil` if the workload had no registers.
  package var registers: Answer?

  package init() {}

  /// The answer for the whole history.
  package var overall: Answer {
    [Answer.no, .undecided].first { $0 == sets || $0 == registers } ?? .yes
  }
}
