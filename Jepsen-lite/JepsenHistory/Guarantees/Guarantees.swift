/// Checks guarantees that are weaker than linearizability. Most checks run in near-linear time.
///
/// The checks report only violations that are certain, each with a witness of a few operations. If
/// values repeat or outcomes are unknown, a passing check does not prove that there was no
/// violation. A check that has no operations to examine is `invalid`.
package struct Guarantees: Sendable {
  let history: [HistoryOperation]
  let keys: [KeyHistory]

  /// - Parameter initial: The value of every register before the first operation.
  package init(_ history: [HistoryOperation], initial: HistoryValue? = nil) {
    self.history = history
    keys = KeyHistory.split(history, initial: initial)
  }

  /// The running totals of one check, and the witness of its first violation.
  struct Findings {
    var examined = 0
    var violations = 0
    var witness: Witness?

    mutating func violated(_ witness: @autoclosure () -> Witness) {
      violations += 1
      if self.witness == nil { self.witness = witness() }
    }

    /// Builds the verdict. `what` is a plural noun for the operations examined, such as `reads`.
    /// `fault` describes a violation, such as `returned a deleted value`. `more` is appended to the
    /// verdict's text.
    func verdict(
      _ name: String, method: String, what: String, fault: String, more: String = ""
    ) -> Verdict {
      guard violations == 0 else {
        return Verdict(
          name, .violated, method: method,
          text: "\(violations) of \(examined) \(what) \(fault)\(more)", witness: witness)
      }
      guard examined > 0 else {
        return Verdict(
          name, .invalid, method: method, text: "there were no \(what) to examine\(more)")
      }
      return Verdict(
        name, .passed, method: method, text: "none of \(examined) \(what) \(fault)\(more)")
    }
  }

  /// Builds a witness from the history indexes in `sources`; -1 denotes the initial value. The
  /// closure `explain` returns the explanation. Its argument maps each index to a display name,
  /// such as `operation 2 (write 5)`.
  func witness(
    _ key: String, _ sources: [Int], explain: ([Int: String]) -> [String]
  ) -> Witness {
    let positions = Set(sources).filter { $0 >= 0 }.sorted {
      let first = history[$0].startNanoseconds
      let second = history[$1].startNanoseconds
      return first != second ? first < second : $0 < $1
    }
    var names: [Int: String] = [-1: "the initial state"]
    for (number, source) in positions.enumerated() {
      names[source] = "operation \(number + 1) (\(history[source].summary))"
    }
    return Witness(key: key, operations: positions.map { history[$0] }, explanation: explain(names))
  }

  /// Builds the witness for a read that returned a value that a later write had already replaced.
  func staleWitness(
    _ key: String, read: Int, old: KeyHistory.Write, new: KeyHistory.Write
  ) -> Witness {
    witness(key, [read, old.source, new.source]) { names in
      [
        "Stale read: \(names[read] ?? "") returned the value from \(names[old.source] ?? "").",
        "The value had been overwritten: \(names[new.source] ?? "") started after the value was"
          + " written, and was acknowledged before the read started.",
      ]
    }
  }

  func unwrittenWitness(_ key: String, read: Int) -> Witness {
    witness(key, [read]) { names in
      ["\(names[read] ?? "") returned a value before any write of that value had started."]
    }
  }
}
