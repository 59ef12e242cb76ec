import KVBase
import KVCommand
import KVSaga

/// What a check has found.
struct SagaViolation: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// Who wrote what, apart from the code under test: the value that a key must have is that of all
/// writes that were not undone.
struct ExpectedValue: CustomStringConvertible {
  struct Tag: Hashable, CustomStringConvertible {
    var run: SagaRun
    var step: Int

    var description: String { "step \(step) of run \(run)" }
  }

  /// One write that replaced the value, and what was added to it.
  private struct Segment {
    /// `nil`: it stays, whatever becomes of its saga.
    var tag: Tag?
    var value: Bytes?
    var additions: [(tag: Tag?, delta: Int64)] = []
  }

  private var segments: [Segment]

  init(_ value: Bytes?) { segments = [Segment(tag: nil, value: value)] }

  mutating func replace(_ value: Bytes?, by tag: Tag?) {
    // What lies below a write that nobody undoes never shows again.
    if tag == nil { segments = [] }
    segments.append(Segment(tag: tag, value: value))
  }

  mutating func add(_ delta: Int64, by tag: Tag?) {
    segments[segments.count - 1].additions.append((tag, delta))
  }

  mutating func undo(_ tag: Tag) {
    if let at = segments.firstIndex(where: { $0.tag == tag }) {
      // Somebody has built on it: the value stays.
      if at == segments.count - 1, !segments[at].additions.isEmpty {
        segments[at].tag = nil
      } else if segments.count > 1 {
        segments.remove(at: at)
      }
      return
    }
    for at in segments.indices { segments[at].additions.removeAll { $0.tag == tag } }
  }

  /// An addition is taken back by another one, whatever has come between.
  mutating func takeBack(_ tag: Tag, _ delta: Int64) {
    if let at = segments.firstIndex(where: { $0.additions.contains { $0.tag == tag } }),
      at == segments.count - 1
    {
      segments[at].additions.removeAll { $0.tag == tag }
    } else {
      add(0 - delta, by: nil)
    }
  }

  /// An absent counter is 0.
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
    return "\(last.value.map { "\($0)" } ?? "nothing"), with \(additions) added"
  }

  /// The steps that a reader has seen who has read the value.
  var tags: [Tag] {
    let last = segments[segments.count - 1]
    return (last.tag.map { [$0] } ?? []) + last.additions.compactMap(\.tag)
  }
}
