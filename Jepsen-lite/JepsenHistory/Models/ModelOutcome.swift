/// The result of checking one key, or one whole history, against a model.
enum ModelOutcome {
  case passed(method: String)
  case violated(ModelFinding, method: String)
  case undecided(String)
  /// The history cannot be interpreted.
  case invalid(String)
}

/// A violation: its description and the history indexes of the operations that demonstrate it.
struct ModelFinding {
  var text: String
  var operations: [Int]
  var explanation: [String] = []
  /// True if `AnyTimeWitness` should leave `operations` unchanged, because shrinking is unnecessary
  /// or impossible.
  var isReduced = false
}

extension ModelOutcome {
  static func violated(
    _ text: String, _ operations: [Int], method: String, _ explanation: [String] = []
  ) -> ModelOutcome {
    .violated(
      ModelFinding(text: text, operations: operations, explanation: explanation), method: method)
  }

  /// Checks each key separately and combines the results. If any key has a violation, the verdict
  /// describes the first such key.
  static func verdict(
    _ name: String, _ history: [HistoryOperation],
    decide: (_ key: String, _ positions: ArraySlice<Int32>) -> ModelOutcome
  ) -> Verdict {
    let groups = KeyGroups(history)
    var methods: [String] = []
    var undecided: [String] = []
    var invalid: String?
    for (number, key) in groups.keys.enumerated() {
      switch decide(key, groups.operations(of: number)) {
      case .passed(let method): if !methods.contains(method) { methods.append(method) }
      case .violated(let finding, let method):
        return verdict(name, history, key: key, finding, method)
      case .undecided(let why): undecided.append("\(key.displayed) (\(why))")
      case .invalid(let why):
        // Keep checking, because a violation on a later key takes precedence.
        if invalid == nil { invalid = why }
      }
    }
    if let invalid {
      return Verdict(name, .invalid, method: "reading the history", text: invalid)
    }
    let count = groups.keys.count
    let size = "\(history.count) operations on \(count) key\(count == 1 ? "" : "s")"
    let method = methods.isEmpty ? "counting" : methods.joined(separator: ", ")
    if !undecided.isEmpty {
      return Verdict(
        name, .unknown, method: method,
        text: "\(size): the check was inconclusive for \(undecided.count) of the keys: "
          + "\(undecided.prefix(5).joined(separator: ", ")).")
    }
    return Verdict(name, .passed, method: method, text: "\(size): no violation found.")
  }

  static func verdict(
    _ name: String, _ history: [HistoryOperation], key: String, _ finding: ModelFinding,
    _ method: String
  ) -> Verdict {
    let shown = Set(finding.operations).map { history[$0] }.sorted {
      ($0.startNanoseconds, $0.process) < ($1.startNanoseconds, $1.process)
    }
    return Verdict(
      name, .violated, method: method, text: "\(key.displayed): \(finding.text)",
      witness: Witness(
        key: key, operations: shown,
        explanation: finding.explanation.isEmpty ? [finding.text] : finding.explanation))
  }
}

extension HistoryOperation {
  /// Whether the operation took effect or may have taken effect.
  package var mayHaveHappened: Bool {
    switch outcome {
    case .ok, .unknown: true
    case .mismatch, .refused: false
    }
  }

  /// The end time if the operation definitely took effect; otherwise `nil`.
  package var knownEnd: UInt64? { outcome == .ok ? (endNanoseconds ?? UInt64.max) : nil }

  /// The elements that a read returned. An absent value is an empty list; `nil` means that the
  /// value is not a list.
  var elements: [HistoryValue]? {
    switch value {
    case nil: []
    case .list(let elements): elements
    case .text, .integer, .map: nil
    }
  }
}

/// Checks whether a required order of operations is consistent with real time.
///
/// The required order is given as a rank for each operation. Ranks never decrease in a valid
/// linearization, and operations of equal rank may occur in any order. If an operation is not
/// `isFixed`, its rank is only a lower bound, and is raised as far as real time requires.
///
/// A valid order then exists if and only if no operation ended before an operation of lower rank
/// started. Sorting by rank, and by start time within a rank, yields that order.
struct RankedOrder {
  struct Operation {
    var source: Int
    var start: UInt64
    /// `nil` if the outcome is unknown.
    var end: UInt64?
    var rank: Int
    var isFixed = true
  }

  /// Finds the first pair of operations whose real-time order contradicts their ranks: `ended` has
  /// the higher rank, but ended before `began` started. Both are history indexes.
  static func inversion(_ operations: [Operation]) -> (ended: Int, began: Int)? {
    var operations = operations
    operations.sort { ($0.start, $0.source) < ($1.start, $1.source) }
    var ends = operations.indices.filter { operations[$0].end != nil }
    ends.sort { (operations[$0].end ?? 0) < (operations[$1].end ?? 0) }
    var ended = 0
    var highest: (rank: Int, source: Int) = (Int.min, -1)
    for position in operations.indices {
      // Operations that ended before this one started already have their final rank.
      while ended < ends.count, let end = operations[ends[ended]].end,
        end < operations[position].start
      {
        let earlier = operations[ends[ended]]
        if earlier.rank > highest.rank { highest = (earlier.rank, earlier.source) }
        ended += 1
      }
      if highest.rank > operations[position].rank {
        if operations[position].isFixed { return (highest.source, operations[position].source) }
        operations[position].rank = highest.rank
      }
    }
    return nil
  }
}
