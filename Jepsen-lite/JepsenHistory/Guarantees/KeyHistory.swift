internal import KVBase

/// The operations on one key, indexed to determine which of two values is newer.
///
/// All comparisons are conservative, in favor of the system under test: a write counts as later
/// than another only if it started after the other had ended. If a value was written more than
/// once, a read may have seen any of those writes that started before the read ended.
struct KeyHistory {
  struct Write {
    var start: UInt64
    /// `UInt64.max` if the outcome is unknown.
    var end: UInt64
    /// Index in the history, or -1 for the initial value.
    var source: Int
  }

  /// The writes of one value, sorted by start time. `last[i]` is the write with the latest end
  /// among writes 0 through i.
  private struct Candidates {
    var starts: [UInt64] = []
    var last: [Write] = []
  }

  let key: String
  /// History indexes of the key's operations, sorted by start.
  let operations: [Int]
  /// Acknowledged writes, deletes and compare-and-sets, sorted by start.
  private(set) var acknowledged: [Write] = []
  private(set) var deletes: [Write] = []
  /// History indexes of the successful reads, sorted by start.
  private(set) var reads: [Int] = []
  /// History indexes of the adds and appends, including those with unknown outcomes, sorted by
  /// start.
  private(set) var additions: [Int] = []
  private var candidates: [HistoryValue?: Candidates] = [:]

  init(
    _ key: String, _ operations: [Int], _ history: [HistoryOperation], initial: HistoryValue?
  ) {
    self.key = key
    self.operations = operations
    note(Write(start: 0, end: 0, source: -1), of: initial)
    for source in operations {
      let operation = history[source]
      switch operation.outcome {
      case .refused, .mismatch: continue
      case .ok, .unknown: break
      }
      let isKnown = operation.outcome == .ok
      let write = Write(
        start: operation.startNanoseconds,
        end: isKnown ? operation.endNanoseconds ?? UInt64.max : UInt64.max, source: source)
      switch operation.kind {
      case .read:
        if isKnown { reads.append(source) }
        if case .list = operation.value { isCollection = true }
      case .write, .cas:
        isAddOnly = false
        note(write, of: operation.value)
        if isKnown { acknowledged.append(write) }
      case .delete:
        isAddOnly = false
        note(write, of: nil)
        if isKnown {
          acknowledged.append(write)
          deletes.append(write)
        }
      case .add, .append: additions.append(source)
      case .transfer, .scan, .generate, .acquire, .release, .txn, .push, .pop: break
      }
    }
    if additions.isEmpty { isAddOnly = false }
  }

  /// Whether the key's value is read and written as a whole. False if the key has additions, or if
  /// it was never written but a read returned a list.
  var isRegister: Bool { additions.isEmpty && !(isCollection && candidates.count == 1) }
  /// Whether any read returned a list of elements.
  private var isCollection = false

  /// Whether the key has additions and is never overwritten or deleted.
  private(set) var isAddOnly = true

  private mutating func note(_ write: Write, of value: HistoryValue?) {
    var known = candidates[value] ?? Candidates()
    let last = known.last.last.map { $0.end >= write.end ? $0 : write } ?? write
    known.starts.append(write.start)
    known.last.append(last)
    candidates[value] = known
  }

  /// Among the writes of `value` that started at or before `time`, returns the last to end. Returns
  /// `nil` if there is no such write.
  func lastWrite(of value: HistoryValue?, by time: UInt64) -> Write? {
    guard let known = candidates[value] else { return nil }
    let count = known.starts.countSorted { $0 <= time }
    return count == 0 ? nil : known.last[count - 1]
  }

  /// Returns the start time of the earliest write of `value`.
  func firstStart(of value: HistoryValue?) -> UInt64? { candidates[value]?.starts.first }

  /// Splits a history by key.
  static func split(
    _ history: [HistoryOperation], initial: HistoryValue? = nil
  ) -> [KeyHistory] {
    var positions: [ExactText: [Int]] = [:]
    for (source, operation) in history.enumerated() {
      positions[ExactText(operation.key), default: []].append(source)
    }
    return positions.sorted { $0.key < $1.key }.map { key, sources in
      let byStart = sources.sorted {
        let first = history[$0].startNanoseconds
        let second = history[$1].startNanoseconds
        return first != second ? first < second : $0 < $1
      }
      return KeyHistory(key.text, byStart, history, initial: initial)
    }
  }
}

/// Indexes writes by end time, to look up the writes acknowledged before a given instant.
struct AcknowledgedBefore {
  private let ends: [UInt64]
  /// `newest[i]` is the write with the latest start among the first `i + 1` writes to end.
  private var newest: [KeyHistory.Write] = []

  init(_ writes: [KeyHistory.Write]) {
    let byEnd = writes.sorted { $0.end < $1.end }
    ends = byEnd.map(\.end)
    for write in byEnd {
      newest.append(newest.last.map { $0.start >= write.start ? $0 : write } ?? write)
    }
  }

  /// Among the writes that ended before `time`, returns the last to start.
  func newest(before time: UInt64) -> KeyHistory.Write? {
    let count = ends.countSorted { $0 < time }
    return count == 0 ? nil : newest[count - 1]
  }
}

extension Array {
  /// Returns the number of leading elements that satisfy `holds`, by binary search. All such
  /// elements must precede all others.
  package func countSorted(_ holds: (Element) -> Bool) -> Int {
    firstPosition(below: count) { !holds(self[$0]) }
  }
}
