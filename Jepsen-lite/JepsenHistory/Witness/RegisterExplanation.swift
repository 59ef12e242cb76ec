/// Explains in plain sentences why a few register operations cannot be linearized.
struct RegisterExplanation {
  private let operations: [HistoryOperation]
  private let steps: [LinearizabilityStep]
  private let initial: Int64

  init(_ operations: [HistoryOperation], _ steps: [LinearizabilityStep], initial: Int64) {
    self.operations = operations
    self.steps = steps
    self.initial = initial
  }

  func explain(
    _ kept: [Int], _ dropped: WitnessRegister.DroppedWrites, isIrreducible: Bool
  ) -> [String] {
    var sentences: [String] = []
    if dropped == .anyTime {
      let part = WitnessRegister(steps, initial: initial).part(keeping: kept)
      let found = RegisterZones.contradiction(part, initial: initial)
      let names = found.map { $0.positions.contains { part[$0].source < 0 } ? nil : $0 } ?? nil
      if let names { sentences = self.sentences(names.kind, part.map(\.source)) }
    }
    if sentences.isEmpty {
      sentences = kept.map { fact(steps[$0].source) }
      sentences.append("No order of these operations that respects real time explains the results.")
    }
    sentences.append(
      dropped == .anyTime
        ? "The violation holds no matter when any other writes took effect."
        : "No other write in the history ran at a time that could explain these results.")
    sentences.append(SearchExplanation.necessity(kept.count, isIrreducible))
    return sentences
  }

  private func sentences(_ kind: ZoneContradiction.Kind, _ sources: [Int]) -> [String] {
    func at(_ position: Int) -> Int { sources[position] }
    switch kind {
    case .neverWritten(let position):
      return [
        fact(at(position)), "No operation in the history wrote \(valueRequired(at(position))).",
      ]
    case .replacedTwice(let one, let other):
      return [
        fact(at(one)), fact(at(other)),
        "\(valueRequired(at(one))) was written at most once, so it cannot be replaced twice.",
      ]
    case .cycle(let positions):
      return positions.map { fact(at($0)) } + [
        "These compare-and-sets form a cycle: each expects the value that the previous one wrote."
      ]
    case .order(let early, let late):
      return order(at(early), at(late), sources)
    case .blocks(let ended, let other, let otherEnded, let own):
      return blocks(ended.map(at), at(other), at(otherEnded), at(own), sources)
    case .mismatch(let position, let after, let before):
      return mismatch(at(position), after.map(at), at(before), sources)
    case .squeezed, .unfollowed: return []
    }
  }

  private func order(_ early: Int, _ late: Int, _ sources: [Int]) -> [String] {
    if valueAfter(late) == valueAfter(early) {
      return [
        fact(late),
        "\(before(late, early)), so \(valueAfter(late)) was seen before it was written.",
      ]
    }
    return links(sources, but: [early, late]) + [
      fact(late),
      "\(before(late, early)), so the later operation must see \(valueAfter(late)) or a "
        + "newer value.",
      "But \(fact(early, isLower: true)) By then \(valueRequired(early)) had been replaced.",
    ]
  }

  private func blocks(
    _ ended: Int?, _ other: Int, _ otherEnded: Int, _ own: Int, _ sources: [Int]
  ) -> [String] {
    let isRead = operations[own].kind == .read
    var result = links(sources, but: [ended, other, otherEnded, own].compactMap { $0 })
    if let ended {
      result.append(
        "\(before(ended, other)), so the register held \(valueAfter(ended)) before "
          + "it held \(valueAfter(other)).")
    } else {
      result.append("\(text(number: initial)) is the initial value, so the register held it first.")
    }
    if otherEnded != other { result.append(fact(otherEnded)) }
    if isRead {
      result.append(
        "\(before(otherEnded, own)), so the later operation must see \(valueAfter(otherEnded)) "
          + "or a newer value.")
      result.append(
        "But that read returned the older value \(valueAfter(own)), which had already been "
          + "replaced by \(valueAfter(otherEnded)). Each value was written at most once.")
    } else {
      result.append(
        "\(before(otherEnded, own)), so the register held \(valueAfter(otherEnded)) before "
          + "it held \(valueAfter(own)).")
      result.append(
        "Each value was written at most once, so the register cannot return to an earlier value. "
          + "These two orderings therefore contradict each other.")
    }
    return result
  }

  private func mismatch(
    _ position: Int, _ after: Int?, _ before: Int, _ sources: [Int]
  ) -> [String] {
    let value = text(operations[position].expected)
    var result = links(sources, but: [position, after, before].compactMap { $0 })
    if let after {
      result.append(fact(after))
      result.append(
        "\(self.before(after, position)), so \(value) was written before the failed cas.")
    } else {
      result.append("\(value) is the initial value of the register.")
    }
    result.append(fact(before))
    result.append(
      "\(self.before(position, before)), so \(value) had not been replaced when the failed "
        + "cas ended.")
    result.append("But \(fact(position, isLower: true))")
    return result
  }

  /// Returns a sentence for each cas in `sources` that did not fail and is not in `named`. These
  /// operations show how the values in the explanation follow from one another.
  private func links(_ sources: [Int], but named: [Int]) -> [String] {
    sources.filter { $0 >= 0 && operations[$0].kind == .cas && !named.contains($0) }
      .filter { operations[$0].outcome != .mismatch }
      .map { fact($0) }
  }

  private func before(_ one: Int, _ other: Int) -> String {
    let first = operations[one]
    let second = operations[other]
    let end = first.lines.map { "on line \($0.last)" } ?? "at \(time(first.endNanoseconds ?? 0))"
    let start = second.lines.map { "on line \($0.first)" } ?? "at \(time(second.startNanoseconds))"
    return "P\(name(one).dropFirst()) ended (\(end)) before \(name(other)) started (\(start))"
  }

  private func name(_ source: Int) -> String {
    let operation = operations[source]
    return switch operation.kind {
    case .read: "process \(operation.process)'s read of \(text(operation.value))"
    case .delete: "process \(operation.process)'s delete"
    case .cas:
      "process \(operation.process)'s cas of \(text(operation.expected)) "
        + "to \(text(operation.value))"
    default: "process \(operation.process)'s \(operation.kind.rawValue) of \(text(operation.value))"
    }
  }

  /// The register's value after the operation.
  private func valueAfter(_ source: Int) -> String {
    operations[source].kind == .delete ? text(nil) : text(operations[source].value)
  }

  /// The value that the operation read or, for a cas, expected.
  private func valueRequired(_ source: Int) -> String {
    operations[source].kind == .cas
      ? text(operations[source].expected) : text(operations[source].value)
  }

  /// Describes the operation in one sentence.
  func fact(_ source: Int, isLower: Bool = false) -> String {
    let operation = operations[source]
    let who = isLower ? "process \(operation.process)" : "Process \(operation.process)"
    let value = text(operation.value)
    let expected = text(operation.expected)
    let isUnknown = operation.outcome == .unknown
    let what =
      switch operation.kind {
      case .read: "read \(value)"
      case .write:
        isUnknown ? "wrote \(value) (no response, so it may have taken effect)" : "wrote \(value)"
      case .delete:
        isUnknown ? "deleted the key (no response, so it may have taken effect)" : "deleted the key"
      case .cas where operation.outcome == .mismatch:
        "tried a cas of \(expected) to \(value), which failed because the value was not \(expected)"
      case .cas:
        isUnknown
          ? "tried a cas of \(expected) to \(value) (no response, so it may have taken effect)"
          : "replaced \(expected) with \(value)"
      default: "ran \(operation.summary)"
      }
    return "\(who) \(what), \(span(operation))."
  }

  private func span(_ operation: HistoryOperation) -> String {
    if let lines = operation.lines {
      return lines.first == lines.last
        ? "on line \(lines.first)" : "on lines \(lines.first) and \(lines.last)"
    }
    let start = time(operation.startNanoseconds)
    guard let end = operation.endNanoseconds else { return "starting at \(start)" }
    return "between \(start) and \(time(end))"
  }

  private func text(_ value: HistoryValue?) -> String { value?.json ?? "absent" }

  private func text(number: Int64) -> String {
    for step in steps {
      switch step.action {
      case .read(number): return text(operations[step.source].value)
      case .compareAndSet(number, _), .differs(number):
        return text(operations[step.source].expected)
      default: continue
      }
    }
    return text(nil)
  }

  /// Formats a time in seconds at full precision. Trailing zeros after the third decimal are
  /// omitted.
  private func time(_ nanoseconds: UInt64) -> String {
    let fraction = String(nanoseconds % 1_000_000_000)
    var digits = String(repeating: "0", count: 9 - fraction.count) + fraction
    while digits.count > 3 && digits.last == "0" { digits.removeLast() }
    return "\(nanoseconds / 1_000_000_000).\(digits) s"
  }
}
