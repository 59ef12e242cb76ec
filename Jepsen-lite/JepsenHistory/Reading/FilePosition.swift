/// The place of an operation in a history file.
package struct FilePosition: Hashable, Sendable {
  /// The place of one map or object.
  package struct Event: Hashable, Sendable {
    /// Counted from 1.
    package var line: Int
    /// The `:index` of a Jepsen event. Without it, the number of maps or objects before this one.
    package var index: Int64
  }

  /// The invocation, or the only event of the operation.
  package var first: Event
  /// Equal to `first` if the operation has only one event.
  package var last: Event

  init(_ event: Event) {
    first = event
    last = event
  }

  /// For example, `lines 3 and 5, indexes 2 and 4`.
  package var text: String {
    let lines =
      first.line == last.line ? "line \(first.line)" : "lines \(first.line) and \(last.line)"
    let indexes =
      first.index == last.index
      ? "index \(first.index)" : "indexes \(first.index) and \(last.index)"
    return "\(lines), \(indexes)"
  }
}

extension RecordedHistory {
  /// Makes reports cite the lines of the operations if the file has no times.
  package mutating func citeLinesIfUntimed() {
    guard !hasTimes else { return }
    for (index, position) in positions.enumerated() {
      operations[index].lines = .init(
        first: UInt32(clamping: position.first.line), last: UInt32(clamping: position.last.line))
    }
  }

  /// Returns the index in `operations` of each operation of `witness`. Identical operations are
  /// interchangeable, so they are matched in the order of the file.
  package func indexes(of witness: Witness) -> [Int?] {
    var found = [Int?](repeating: nil, count: witness.operations.count)
    var rows = Dictionary(grouping: found.indices.reversed()) { witness.operations[$0] }
    let starts = Set(witness.operations.map(\.startNanoseconds))
    for (index, operation) in operations.enumerated()
    where starts.contains(operation.startNanoseconds) {
      if let row = rows[operation]?.popLast() ?? rows[operation.asTransaction]?.popLast() {
        found[row] = index
      }
    }
    return found
  }
}
