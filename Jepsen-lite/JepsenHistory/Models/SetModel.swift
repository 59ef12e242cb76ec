/// Checks grow-only sets.
///
/// An `add` has the element in `value`. A `read` has all elements in `value` as a `.list`, in any
/// order; an absent key is an empty set. Each key is a separate set.
///
/// The set only grows, so the sets read must form a chain S1 ⊂ S2 ⊂ … when sorted by size. That
/// fixes the order of the operations, which is expressed as ranks:
///
/// - A read of Sk has rank 2k + 1.
/// - An element that first appears in Sk was added after the reads of the smaller sets and before
///   the reads of Sk, so its add has rank 2k.
/// - If that element was added several times, one add must have rank 2k, and the others rank 2k or
///   higher. The add that started first gets rank 2k. This choice is safe, because any operation
///   that must precede that add must also precede the adds that started later.
/// - An acknowledged add that no read saw ranks anywhere after the last read.
///
/// Every rank is therefore either fixed or a lower bound. `RankedOrder` raises each lower bound as
/// far as real time requires, and checks the fixed ranks against real time.
///
/// An add with an unknown outcome has no end time, and may never have taken effect if no read
/// requires it. Apart from sorting, the cost is linear in the total size of the reads.
enum SetModel {
  static let name = "linearizability of sets"
  private static let method = "order by inclusion"

  static func check(
    _ history: [HistoryOperation], _ bounds: LinearizabilityChecker.Bounds
  ) -> Verdict {
    ModelOutcome.verdict(name, history) { _, positions in
      let positions = positions.map { Int($0) }
      return AnyTimeWitness(history, positions, update: .add, bounds).reduce(
        decide(history, positions)
      ) { part in decide(part, Array(part.indices)) }
    }
  }

  private struct Read {
    var source: Int
    /// The elements read, each mapped to an integer ID, in ascending order.
    var elements: [Int32]
  }

  private static func decide(_ history: [HistoryOperation], _ positions: [Int]) -> ModelOutcome {
    var numbers: [HistoryValue: Int32] = [:]
    var values: [HistoryValue] = []
    func number(_ value: HistoryValue) -> Int32 {
      if let known = numbers[value] { return known }
      numbers[value] = Int32(values.count)
      values.append(value)
      return Int32(values.count - 1)
    }
    var adds: [(source: Int, element: Int32)] = []
    var refused: [Int32: Int] = [:]
    var reads: [Read] = []
    for position in positions {
      switch history[position].kind {
      case .add:
        guard let value = history[position].value else {
          return .invalid("an add has no value: \(history[position].citation)")
        }
        if history[position].mayHaveHappened {
          adds.append((position, number(value)))
        } else {
          refused[number(value)] = position
        }
      case .read:
        guard history[position].outcome == .ok else { continue }
        guard let found = history[position].elements else {
          return .invalid("a read did not return a list: \(history[position].citation)")
        }
        let elements = found.map { number($0) }.sorted()
        for (one, other) in zip(elements, elements.dropFirst()) where one == other {
          return .violated(
            "element \(values[Int(one)].json) appears in the set twice", [position], method: method)
        }
        reads.append(Read(source: position, elements: elements))
      default:
        return .invalid("operation not supported by this model: \(history[position].citation)")
      }
    }
    return order(history, values, adds, refused, reads)
  }

  private static func order(
    _ history: [HistoryOperation], _ values: [HistoryValue],
    _ adds: [(source: Int, element: Int32)], _ refused: [Int32: Int], _ reads: [Read]
  ) -> ModelOutcome {
    let reads = reads.sorted { ($0.elements.count, $0.source) < ($1.elements.count, $1.source) }
    /// The distinct sets read are numbered by size, from 1. For each element, this holds the number
    /// of the smallest set that contains the element, or -1.
    var firstSet = [Int](repeating: -1, count: values.count)
    var ranked: [RankedOrder.Operation] = []
    var sets = 0
    var isAdded = [Bool](repeating: false, count: values.count)
    for add in adds { isAdded[Int(add.element)] = true }
    for (position, read) in reads.enumerated() {
      if position == 0 || reads[position - 1].elements.count < read.elements.count { sets += 1 }
      if position > 0, let missing = missing(reads[position - 1].elements, in: read.elements) {
        return .violated(
          "two reads returned sets where neither contains the other: element "
            + "\(values[Int(missing)].json) is in one set but not in the other, which is at "
            + "least as large",
          [reads[position - 1].source, read.source], method: method)
      }
      for element in read.elements where firstSet[Int(element)] < 0 {
        firstSet[Int(element)] = sets
        if !isAdded[Int(element)] {
          let value = values[Int(element)].json
          return .violated(
            refused[element] == nil
              ? "element \(value) was read but never added"
              : "element \(value) was read although its add was refused",
            [read.source] + (refused[element].map { [$0] } ?? []), method: method)
        }
      }
      ranked.append(
        RankedOrder.Operation(
          source: read.source, start: history[read.source].startNanoseconds,
          end: history[read.source].knownEnd, rank: sets * 2 + 1))
    }
    var earliest = [Int](repeating: -1, count: values.count)
    for add in adds {
      let known = earliest[Int(add.element)]
      if known < 0 || history[add.source].startNanoseconds < history[known].startNanoseconds {
        earliest[Int(add.element)] = add.source
      }
    }
    for add in adds {
      let first = firstSet[Int(add.element)]
      let end = history[add.source].knownEnd
      let isFixed = first >= 0 && earliest[Int(add.element)] == add.source
      if end == nil && !isFixed { continue }
      ranked.append(
        RankedOrder.Operation(
          source: add.source, start: history[add.source].startNanoseconds, end: end,
          rank: (first >= 0 ? first : sets + 1) * 2, isFixed: isFixed))
    }
    guard let (ended, began) = RankedOrder.inversion(ranked) else { return .passed(method: method) }
    return .violated(
      sentence(history[ended], history[began]),
      [ended, began] + proof(history, reads, firstSet, adds, [ended, began]), method: method)
  }

  /// If both operations in `pair` are adds, returns a read that shows them taking effect in the
  /// wrong order. That is the smallest read that contains the element of the second add; it lacks
  /// the element of the first.
  private static func proof(
    _ history: [HistoryOperation], _ reads: [Read], _ firstSet: [Int],
    _ adds: [(source: Int, element: Int32)], _ pair: [Int]
  ) -> [Int] {
    guard pair.allSatisfy({ history[$0].kind == .add }),
      let began = adds.first(where: { $0.source == pair[1] })?.element,
      let read = reads.first(where: { $0.elements.contains(began) })
    else { return [] }
    return [read.source]
  }

  private static func missing(_ smaller: [Int32], in larger: [Int32]) -> Int32? {
    var position = 0
    for element in smaller {
      while position < larger.count && larger[position] < element { position += 1 }
      if position == larger.count || larger[position] != element { return element }
    }
    return nil
  }

  private static func sentence(_ ended: HistoryOperation, _ began: HistoryOperation) -> String {
    let element = { (operation: HistoryOperation) in operation.value?.json ?? "null" }
    return switch (ended.kind, began.kind) {
    case (.add, .add):
      "the add of \(element(ended)) ended before the add of \(element(began)) started, but a read "
        + "returned \(element(began)) without \(element(ended))"
    case (.add, _):
      "a read missed element \(element(ended)), although its add ended before the read started"
    case (_, .add):
      "a read returned element \(element(began)) but ended before that element's add started"
    default: "a read returned fewer elements than another read that ended before it started"
    }
  }
}
