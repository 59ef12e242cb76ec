import KVBase
import KVCommand
import KVSaga

/// A violation found by a check of the saga rules.
struct SagaViolation: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// An independent model of a key's value. The value must be the result of all writes that have not
/// been compensated.
struct ExpectedValue: CustomStringConvertible {
  struct Tag: Hashable, CustomStringConvertible {
    var run: SagaRun
    var step: Int

    var description: String { "step \(step) of saga attempt \(run)" }
  }

  /// A write that replaced the value, together with the additions made on top of it.
  private struct Segment {
    /// The saga step that wrote the value, or `nil` if the value can never be compensated.
    var tag: Tag?
    var value: Bytes?
    var additions: [(tag: Tag?, delta: Int64)] = []
  }

  private var segments: [Segment]

  init(_ value: Bytes?) { segments = [Segment(tag: nil, value: value)] }

  mutating func replace(_ value: Bytes?, by tag: Tag?) {
    // A permanent write hides all earlier writes forever.
    if tag == nil { segments = [] }
    segments.append(Segment(tag: tag, value: value))
  }

  mutating func add(_ delta: Int64, by tag: Tag?) {
    segments[segments.count - 1].additions.append((tag, delta))
  }

  /// Compensates a step. Returns false if later writes keep the default compensation from removing
  /// the step's effect.
  mutating func compensate(_ tag: Tag, _ operation: SagaOperation) -> Bool {
    if !operation.writes { return true }
    switch (operation.mutation, operation.compensation) {
    case (.add(let step), .mutation(.add(let custom))):
      // A custom compensation runs regardless of later writes, and its effect is permanent.
      let rest = isCurrentAddition(tag) && undo(tag) ? step.delta + custom.delta : custom.delta
      if rest != 0 { add(rest, by: nil) }
    case (_, .mutation(.put(let custom))): replace(custom.value, by: nil)
    default: return undo(tag)
    }
    return true
  }

  private func isCurrentAddition(_ tag: Tag) -> Bool {
    segments[segments.count - 1].additions.contains { $0.tag == tag }
  }

  private mutating func undo(_ tag: Tag) -> Bool {
    if let at = segments.firstIndex(where: { $0.tag == tag }) {
      let isCurrent = at == segments.count - 1
      // If the value is current and additions depend on it, it becomes permanent instead of being
      // removed.
      if isCurrent, !segments[at].additions.isEmpty {
        segments[at].tag = nil
        return false
      }
      if segments.count > 1 { segments.remove(at: at) }
      return isCurrent
    }
    let isCurrent = isCurrentAddition(tag)
    for at in segments.indices { segments[at].additions.removeAll { $0.tag == tag } }
    return isCurrent
  }

  /// Whether `value` matches the model. An absent counter equals 0.
  func isEqual(to value: Bytes?) -> Bool {
    let last = segments[segments.count - 1]
    guard !last.additions.isEmpty else {
      return last.value == value || Self.isZero(last.value) && Self.isZero(value)
    }
    let start = last.value.flatMap { DecimalText.parse($0) } ?? 0
    let sum = last.additions.reduce(start) { $0 + $1.delta }
    return DecimalText.bytes(sum) == value || sum == 0 && value == nil
  }

  private static func isZero(_ value: Bytes?) -> Bool { value == nil || value == "0" }

  var description: String {
    let last = segments[segments.count - 1]
    let additions = last.additions.map { "\($0.delta)" }.joined(separator: ", ")
    return "base value \(last.value.map { "\($0)" } ?? "(absent)") plus additions [\(additions)]"
  }

  /// The saga steps whose effects are visible in the current value.
  var tags: [Tag] {
    let last = segments[segments.count - 1]
    return (last.tag.map { [$0] } ?? []) + last.additions.compactMap(\.tag)
  }
}
