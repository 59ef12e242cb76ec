/// A run-length encoded mapping from log indexes to values. A run is a range of consecutive indexes
/// with the same value. It extends from its first index to the start of the next run.
///
/// A log's terms and configurations are both stored this way. They follow the log through four
/// operations: append, truncation of the end, compaction of the start, and snapshot installation
/// (which creates a new `IndexedRuns`).
///
/// Invariants: there is at least one run, so every index from the first run on has a value. First
/// indexes are strictly increasing.
package struct IndexedRuns<Value: Hashable & Sendable>: Hashable, Sendable {
  package struct Run: Hashable, Sendable {
    package var firstIndex: LogIndex
    package var value: Value

    package init(firstIndex: LogIndex, value: Value) {
      self.firstIndex = firstIndex
      self.value = value
    }
  }

  package private(set) var runs: [Run]

  package init(_ value: Value, from index: LogIndex) {
    runs = [Run(firstIndex: index, value: value)]
  }

  package var first: Run { runs[0] }
  package var last: Run { runs[runs.count - 1] }

  /// Returns the value at `index`, or `nil` if `index` precedes all stored ranges. Searches
  /// backward because most lookups are near the end.
  package func value(at index: LogIndex) -> Value? {
    var position = runs.count - 1
    while position >= 0 && runs[position].firstIndex > index { position -= 1 }
    return position >= 0 ? runs[position].value : nil
  }

  /// Sets `value` for `index` and all later indexes.
  package mutating func append(_ value: Value, from index: LogIndex) {
    precondition(
      index > last.firstIndex,
      "cannot append a range at index \(index): it must start after the previous range, which "
        + "starts at index \(last.firstIndex)")
    runs.append(Run(firstIndex: index, value: value))
  }

  /// Removes the index ranges that start after `index`.
  package mutating func truncate(after index: LogIndex) {
    precondition(
      index >= first.firstIndex,
      "truncation index \(index) is below the first stored index \(first.firstIndex)")
    while last.firstIndex > index { runs.removeLast() }
  }

  /// Removes the index ranges that end before `index`. The range that contains `index` keeps its
  /// original first index.
  package mutating func compact(through index: LogIndex) {
    var keep = 0
    while keep + 1 < runs.count && runs[keep + 1].firstIndex <= index { keep += 1 }
    runs.removeFirst(keep)
  }

  /// Removes everything before `index`. Unlike `compact`, this also shortens the range that
  /// contains `index` so that it starts there.
  package mutating func rebase(to index: LogIndex) {
    precondition(
      index >= first.firstIndex,
      "new start index \(index) is below the first stored index \(first.firstIndex)")
    compact(through: index)
    runs[0].firstIndex = index
  }

  /// Describes the first violated invariant, or `nil` if all invariants hold.
  package var brokenInvariant: String? {
    if runs.isEmpty { return "invalid log metadata: the list of index ranges is empty" }
    for position in 1..<runs.count where runs[position].firstIndex <= runs[position - 1].firstIndex
    {
      return "invalid log metadata: index ranges are out of order: start index "
        + "\(runs[position].firstIndex) follows start index \(runs[position - 1].firstIndex)"
    }
    return nil
  }
}

/// A range of consecutive log entries that have the same `term`, starting at `firstIndex`.
package typealias TermRun = IndexedRuns<Term>.Run

extension IndexedRuns.Run where Value == Term {
  package init(term: Term, firstIndex: LogIndex) { self.init(firstIndex: firstIndex, value: term) }

  package var term: Term { value }
}

/// A configuration and the index of the log entry or snapshot that introduced it.
package typealias IndexedConfiguration = IndexedRuns<GroupConfiguration>.Run

extension IndexedRuns.Run where Value == GroupConfiguration {
  package init(index: LogIndex, configuration: GroupConfiguration) {
    self.init(firstIndex: index, value: configuration)
  }

  package var index: LogIndex { firstIndex }
  package var configuration: GroupConfiguration { value }
}
