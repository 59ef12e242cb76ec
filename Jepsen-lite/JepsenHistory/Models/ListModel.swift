/// Checks append-only lists.
///
/// An `append` has the element in `value`. A `read` has the whole list in `value` as a `.list`; an
/// absent key is an empty list. Each key is a separate list.
///
/// If no element is appended twice, no search is needed. The list only grows, so every list read
/// must be a prefix of the longest one. That fixes the order of the operations, which is expressed
/// as ranks:
///
/// - The append of the i-th element of the longest list has rank 2i.
/// - A read of i elements has rank 2i + 1.
/// - An acknowledged append that no read saw ranks after all of those.
///
/// Operations of equal rank may occur in any order. They are reads of the same list, or appends
/// after the last read. `RankedOrder` then checks the ranks against real time.
///
/// An append with an unknown outcome has no end time. It took effect if its element was read, and
/// otherwise may never have. Apart from sorting, the cost is linear in the total size of the reads.
/// If elements repeat, `ListSearch` decides instead.
enum ListModel {
  static let name = "linearizability of lists"

  static func check(
    _ history: [HistoryOperation], _ bounds: LinearizabilityChecker.Bounds
  ) -> Verdict {
    let deadline = Deadline(bounds.seconds)
    return ModelOutcome.verdict(name, history) { _, positions in
      let positions = positions.map { Int($0) }
      return AnyTimeWitness(history, positions, update: .append, bounds).reduce(
        decide(history, positions, bounds, deadline)
      ) { part in
        decide(
          part, Array(part.indices), bounds.forSubhistory, Deadline(bounds.forSubhistory.seconds))
      }
    }
  }

  private static func decide(
    _ history: [HistoryOperation], _ positions: [Int], _ bounds: LinearizabilityChecker.Bounds,
    _ deadline: Deadline
  ) -> ModelOutcome {
    let method = "order of the elements"
    /// Maps each element to the history index of its append.
    var appends: [HistoryValue: Int] = [:]
    var refused: [HistoryValue: Int] = [:]
    var reads: [(source: Int, elements: [HistoryValue])] = []
    var repeats = false
    for position in positions {
      switch history[position].kind {
      case .append:
        guard let element = history[position].value else {
          return .invalid("an append has no value: \(history[position].citation)")
        }
        if !history[position].mayHaveHappened {
          refused[element] = position
        } else if appends.updateValue(position, forKey: element) != nil {
          repeats = true
        }
      case .read:
        guard history[position].outcome == .ok else { continue }
        guard let elements = history[position].elements else {
          return .invalid("a read did not return a list: \(history[position].citation)")
        }
        reads.append((position, elements))
      default:
        return .invalid("operation not supported by this model: \(history[position].citation)")
      }
    }
    reads.sort { ($0.elements.count, $0.source) < ($1.elements.count, $1.source) }
    for (shorter, longer) in zip(reads, reads.dropFirst())
    where !longer.elements.starts(with: shorter.elements) {
      let pair = (history[shorter.source], history[longer.source])
      return .violated(
        "two reads returned lists where neither is a prefix of the other",
        [shorter.source, longer.source],
        method: method,
        [
          "Process \(pair.0.process) and process \(pair.1.process) read "
            + "\(difference(shorter.elements, longer.elements)). "
            + "The list is append-only, so one result must be a prefix of the other."
        ])
    }
    if repeats {
      return ListSearch.decide(
        history, positions, longest: reads.last?.elements ?? [], bounds, deadline)
    }
    return decide(history, positions, appends, refused, reads, method)
  }

  private static func decide(
    _ history: [HistoryOperation], _ positions: [Int], _ appends: [HistoryValue: Int],
    _ refused: [HistoryValue: Int], _ reads: [(source: Int, elements: [HistoryValue])],
    _ method: String
  ) -> ModelOutcome {
    let longest = reads.last
    var ranks: [HistoryValue: Int] = [:]
    for (rank, element) in (longest?.elements ?? []).enumerated() {
      let source = longest?.source ?? 0
      if ranks.updateValue(rank, forKey: element) != nil {
        return .violated(
          "element \(element.json) appears in the list twice but was appended only once",
          [source] + (appends[element].map { [$0] } ?? []), method: method)
      }
      if appends[element] == nil {
        return .violated(
          refused[element] == nil
            ? "element \(element.json) was read but never appended"
            : "element \(element.json) was read although its append was refused",
          [source] + (refused[element].map { [$0] } ?? []), method: method)
      }
    }
    var ranked: [RankedOrder.Operation] = []
    for position in positions where history[position].kind == .append {
      guard let element = history[position].value, history[position].mayHaveHappened else {
        continue
      }
      let end = history[position].knownEnd
      guard let rank = ranks[element] ?? (end == nil ? nil : ranks.count) else { continue }
      ranked.append(
        RankedOrder.Operation(
          source: position, start: history[position].startNanoseconds, end: end, rank: rank * 2 + 2)
      )
    }
    for read in reads {
      ranked.append(
        RankedOrder.Operation(
          source: read.source, start: history[read.source].startNanoseconds,
          end: history[read.source].knownEnd, rank: read.elements.count * 2 + 1))
    }
    guard let (ended, began) = RankedOrder.inversion(ranked) else { return .passed(method: method) }
    return .violated(
      sentence(history[ended], history[began]),
      [ended, began]
        + (history[ended].kind == history[began].kind
          && history[began].kind == .append ? (longest.map { [$0.source] } ?? []) : []),
      method: method)
  }

  /// Formats the elements around the first position at which two lists differ.
  private static func difference(_ one: [HistoryValue], _ other: [HistoryValue]) -> String {
    var position = 0
    while position < one.count && position < other.count && one[position] == other[position] {
      position += 1
    }
    func shown(_ elements: [HistoryValue]) -> String {
      let from = max(0, position - 2)
      let to = min(elements.count, position + 3)
      return "[" + (from > 0 ? "… " : "") + elements[from..<to].map(\.json).joined(separator: " ")
        + (to < elements.count ? " …" : "") + "]"
    }
    return "\(shown(one)) and \(shown(other))"
  }

  private static func sentence(
    _ ended: HistoryOperation, _ began: HistoryOperation
  ) -> String {
    let element = { (operation: HistoryOperation) in operation.value?.json ?? "null" }
    return switch (ended.kind, began.kind) {
    case (.append, .append):
      "the append of \(element(ended)) ended before the append of \(element(began)) started, but "
        + "\(element(ended)) is missing from the list or comes after \(element(began))"
    case (.append, _):
      "a read missed element \(element(ended)), although its append ended before the read started"
    case (_, .append):
      "a read returned element \(element(began)) but ended before that element's append started"
    default: "a read returned fewer elements than another read that ended before it started"
    }
  }
}
