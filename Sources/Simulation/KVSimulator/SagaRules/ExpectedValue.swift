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

  mutating func undo(_ tag: Tag) {
    if let at = segments.firstIndex(where: { $0.tag == tag }) {
      // If the value is current and additions depend on it, it becomes permanent instead of being
      // removed.
      if at == segments.count - 1, !segments[at].additions.isEmpty {
        segments[at].tag = nil
      } else if segments.count > 1 {
        segments.remove(at: at)
      }
      return
    }
    for at in segments.indices { segments[at].additions.removeAll { $0.tag == tag } }
  }

  /// Compensates a saga's addition by adding the negated amount, even if other writes have happened
  /// since.
  mutating func compensateAddition(_ tag: Tag, _ delta: Int64) {
    if let at = segments.firstIndex(where: { $0.additions.contains { $0.tag == tag } }),
      at == segments.count - 1
    {
      segments[at].additions.removeAll { $0.tag == tag }
    } else {
      add(0 - delta, by: nil)
    }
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
