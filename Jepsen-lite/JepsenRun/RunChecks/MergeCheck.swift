internal import JepsenHistory

/// Checks counters and sets in which a removal covers only the additions that it has seen.
///
/// An element is a member of a set, or one increment of a counter. A client learns only whether its
/// removal has found something, so the rules rely on real time and on the consistency level.
struct MergeCheck {
  enum Model: Hashable, Sendable { case counter, set }

  enum Rule: Hashable, Sendable, CaseIterable {
    /// A result has each element at most once, and only if an addition may have taken effect.
    case countsOnce
    /// A read has each acknowledged addition that it must see, unless a removal may have seen it.
    case keepsAdditions
    /// A read lacks an element if removals that it must see have seen all its additions.
    case keepsRemovals
  }

  /// The writes of one element that may have taken effect.
  private struct Writes {
    var additions: [HistoryOperation] = []
    var removals: [HistoryOperation] = []
  }

  /// A read, or an increment that has returned the counter's value.
  private struct Observation {
    var operation: HistoryOperation
    /// `nil` if the result cannot be split into distinct elements.
    var elements: Set<HistoryValue>?
    /// The writes of its key, in the order of their elements' first additions.
    var writes: [(element: HistoryValue, writes: Writes)]
  }

  /// Half an hour in timestamps. A counter's delete also covers the runs that have ended by its
  /// timestamp. A run lasts an hour, so that only matters after a clock has jumped.
  private static let clockJump: UInt64 = 1_800_000 << 16

  private let model: Model
  private let isQuorum: Bool
  private let finalFrom: UInt64
  private var observations: [Observation] = []

  init(_ history: [HistoryOperation], of model: Model, isQuorum: Bool, finalFrom: UInt64) {
    self.model = model
    self.isQuorum = isQuorum
    self.finalFrom = finalFrom
    for (_, operations) in Dictionary(grouping: history, by: \.key).sorted(by: { $0.key < $1.key })
    {
      let digits = CounterDigits(operations)
      let writes = Self.writes(in: operations.filter(\.mayHaveApplied))
      for operation in operations where operation.outcome == .ok {
        let isRead: Bool = operation.kind == .read
        guard isRead || operation.kind == .add && operation.result != nil else { continue }
        let value: HistoryValue? = isRead ? operation.value : operation.result
        var list: [HistoryValue]? = model == .counter ? digits.amounts(in: value) : nil
        if model == .set, case .list(let members)? = value { list = members }
        let elements: Set<HistoryValue>? = list.map { Set($0) }
        observations.append(
          Observation(
            operation: operation, elements: elements?.count == list?.count ? elements : nil,
            writes: writes))
      }
    }
  }

  private static func writes(in operations: [HistoryOperation]) -> [(
    element: HistoryValue, writes: Writes
  )] {
    var known: Set<HistoryValue> = []
    let additions: [HistoryOperation] = operations.filter { $0.kind == .add }
    // A removal without an element deletes a whole counter.
    let removals: [HistoryOperation] = operations.filter { $0.kind == .delete }
    return additions.compactMap(\.value).filter { known.insert($0).inserted }.map { element in
      let writes = Writes(
        additions: additions.filter { $0.value == element },
        removals: removals.filter { $0.value == nil || $0.value == element })
      return (element, writes)
    }
  }

  private var noun: String { model == .counter ? "increment" : "member" }

  func verdict(_ rule: Rule) -> Verdict {
    let name: String =
      switch rule {
      case .countsOnce: "each \(noun) counts at most once"
      case .keepsAdditions: "no acknowledged \(noun) lost"
      case .keepsRemovals: "no removed \(noun) returned"
      }
    return Verdict(name, method: "real-time order") { () throws(Violation) in
      var cases: Int = 0
      for seen in observations {
        switch rule {
        case .countsOnce: cases += try checkOrigins(seen)
        case .keepsAdditions: cases += try checkAdditions(seen)
        case .keepsRemovals: cases += try checkRemovals(seen)
        }
      }
      let summary: String =
        switch rule {
        case .countsOnce: "none of \(cases) \(noun)s in results was repeated, rejected or unknown"
        case .keepsAdditions: "reads had all \(cases) \(noun)s that they had to have"
        case .keepsRemovals: "reads had none of the \(cases) \(noun)s that they had to lack"
        }
      return (cases > 0, summary)
    }
  }

  /// Whether `read` must reflect `write`. The replicas are equal before the final reads.
  private func mustSee(_ read: HistoryOperation, _ write: HistoryOperation) -> Bool {
    read.kind == .read && write.precedes(read) && (isQuorum || read.startNanoseconds >= finalFrom)
  }

  private func mayCover(_ removal: HistoryOperation, _ addition: HistoryOperation) -> Bool {
    if let late: UInt64 = removal.index, let early: UInt64 = addition.index, late > early,
      late - early >= Self.clockJump
    {
      return true
    }
    // A removal that has found nothing has seen no addition that was still present.
    return removal.result != 0 && !removal.precedes(addition)
  }

  // Each of the following returns the number of elements to which its rule has applied.

  private func checkOrigins(_ seen: Observation) throws(Violation) -> Int {
    let call: HistoryOperation = seen.operation
    guard let elements: Set<HistoryValue> = seen.elements else {
      throw Violation(
        call.key, [call],
        "the result of \(call.summary) does not consist of distinct \(noun)s"
      )
    }
    let added = seen.writes.filter { $0.writes.additions.contains { !call.precedes($0) } }
    if let extra: String = elements.subtracting(added.map(\.element)).map(\.summary).min() {
      throw Violation(
        call.key, [call],
        "\(call.summary) has the \(noun) \(extra), whose addition was rejected or had not started")
    }
    return elements.count
  }

  private func checkAdditions(_ seen: Observation) throws(Violation) -> Int {
    let read: HistoryOperation = seen.operation
    guard let elements: Set<HistoryValue> = seen.elements else { return 0 }
    var cases: Int = 0
    for (element, writes) in seen.writes {
      let removals: [HistoryOperation] = writes.removals.filter { !read.precedes($0) }
      let kept: HistoryOperation? = writes.additions.last { addition in
        mustSee(read, addition) && !removals.contains { mayCover($0, addition) }
      }
      guard let kept else { continue }
      cases += 1
      guard elements.contains(element) else {
        throw Violation(
          read.key, [kept, read] + removals,
          "\(read.summary) lacks the acknowledged \(noun) \(element.summary), although no removal "
            + "can have seen its addition")
      }
    }
    return cases
  }

  private func checkRemovals(_ seen: Observation) throws(Violation) -> Int {
    let read: HistoryOperation = seen.operation
    guard let elements: Set<HistoryValue> = seen.elements else { return 0 }
    var cases: Int = 0
    for (element, writes) in seen.writes {
      let additions: [HistoryOperation] = writes.additions.filter { !read.precedes($0) }
      let removal: HistoryOperation? = writes.removals.first { removal in
        // If a member has one addition, a removal that finds the member has seen that addition.
        let hasFoundIt: Bool = model == .set && additions.count == 1 && removal.result == 1
        return mustSee(read, removal)
          && (hasFoundIt || isQuorum && additions.allSatisfy { $0.precedes(removal) })
      }
      guard let removal, !additions.isEmpty else { continue }
      cases += 1
      guard !elements.contains(element) else {
        throw Violation(
          read.key, additions + [removal, read],
          "\(read.summary) has the \(noun) \(element.summary), although an acknowledged removal "
            + "has seen each of its additions")
      }
    }
    return cases
  }
}
