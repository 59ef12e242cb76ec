/// The metadata of a group's log without the entries: its first and last index, the term of every
/// entry, and the configurations. Both the Raft log and the recovered log keep an outline.
///
/// The base is the last entry that was compacted away or is covered by a snapshot, or index 0 if
/// there is none. The outline knows the term of the base and of every later entry.
///
/// A configuration takes effect as soon as its entry is appended (Raft paper §6). Truncating that
/// entry therefore restores the previous configuration.
package struct LogOutline: Hashable, Sendable {
  package private(set) var baseIndex: LogIndex
  package private(set) var lastIndex: LogIndex
  /// The term of each entry, stored as index ranges with increasing terms. The first range starts
  /// at `baseIndex`.
  private var terms: IndexedRuns<Term>
  /// The configurations, each with the index at which it took effect. The first is the one in
  /// effect at `baseIndex`. Its index may be below `baseIndex` if its entry was compacted away.
  private var changes: IndexedRuns<GroupConfiguration>

  /// Creates the metadata of a log that has no entries after `baseIndex`.
  package init(baseIndex: LogIndex, baseTerm: Term, configuration: GroupConfiguration) {
    self.baseIndex = baseIndex
    lastIndex = baseIndex
    terms = IndexedRuns(baseTerm, from: baseIndex)
    changes = IndexedRuns(configuration, from: baseIndex)
  }

  /// Creates the metadata from values that were read from a log store. Returns `nil` if they are
  /// inconsistent, for example if indexes or terms decrease, or lie beyond the end of the log.
  ///
  /// Elements of `termRuns` that start at or before `baseIndex` are ignored in favor of `baseTerm`.
  /// If `configurations` is empty, the group has no members.
  package init?(
    baseIndex: LogIndex, baseTerm: Term, lastIndex: LogIndex, termRuns: [TermRun],
    configurations: [IndexedConfiguration]
  ) {
    let first =
      configurations.first
      ?? IndexedConfiguration(index: baseIndex, configuration: GroupConfiguration(voters: []))
    guard lastIndex >= baseIndex, first.index <= baseIndex else { return nil }
    self.baseIndex = baseIndex
    self.lastIndex = lastIndex
    terms = IndexedRuns(baseTerm, from: baseIndex)
    changes = IndexedRuns(first.configuration, from: first.index)
    var previous: LogIndex?
    for run in termRuns {
      if let previous, run.firstIndex <= previous { return nil }
      previous = run.firstIndex
      guard run.firstIndex > baseIndex else { continue }
      guard run.firstIndex <= lastIndex, run.term >= lastTerm else { return nil }
      if run.term > lastTerm { terms.append(run.term, from: run.firstIndex) }
    }
    for change in configurations.dropFirst() {
      guard change.index > changes.last.index, change.index <= lastIndex else { return nil }
      changes.append(change.configuration, from: change.index)
    }
  }

  package var baseTerm: Term { terms.first.term }
  package var lastTerm: Term { terms.last.term }
  /// The current configuration: the latest one appended, whether or not it is committed.
  package var configuration: IndexedConfiguration { changes.last }
  /// The configuration in effect at `baseIndex` (the last compacted entry), followed by the
  /// configurations in later entries.
  package var configurations: [IndexedConfiguration] { changes.runs }

  /// The first index of each term among the entries that have not been compacted.
  package var termRuns: [TermRun] {
    var runs = terms.runs
    let firstTermEnd = runs.count > 1 ? runs[1].firstIndex.previous : lastIndex
    if firstTermEnd > baseIndex {
      runs[0].firstIndex = baseIndex.next
    } else {
      runs.removeFirst()
    }
    return runs
  }

  /// Returns the term of the entry at `index`, or `nil` if `index` is outside
  /// `baseIndex...lastIndex`.
  package func term(at index: LogIndex) -> Term? {
    index >= baseIndex && index <= lastIndex ? terms.value(at: index) : nil
  }

  /// Returns the highest index up to `index` whose term is at most `term`. Another log that has
  /// `term` at `index` cannot match this log beyond that point. The result is below `baseIndex` if
  /// no known entry qualifies.
  package func highestIndex(upTo index: LogIndex, termAtMost term: Term) -> LogIndex {
    guard index >= baseIndex else { return index }
    var end = min(index, lastIndex)
    for run in terms.runs.reversed() where run.firstIndex <= end {
      if run.term <= term { return end }
      end = run.firstIndex.previous
    }
    return end
  }

  /// Records that the entry at `index` was appended. For a configuration entry, pass its
  /// `configuration`.
  package mutating func append(
    index: LogIndex, term: Term, configuration: GroupConfiguration? = nil
  ) {
    precondition(
      index == lastIndex.next && term >= lastTerm,
      "entry \(index) (term \(term)) cannot follow entry \(lastIndex) (term \(lastTerm))")
    if term > lastTerm { terms.append(term, from: index) }
    if let configuration { changes.append(configuration, from: index) }
    lastIndex = index
  }

  /// Removes the entries after `index`. Returns true if that removed a configuration.
  @discardableResult
  package mutating func truncate(after index: LogIndex) -> Bool {
    precondition(
      index >= baseIndex && index <= lastIndex,
      "truncation index \(index) is outside the log range \(baseIndex)...\(lastIndex)")
    terms.truncate(after: index)
    let rollsBack = changes.last.index > index
    changes.truncate(after: index)
    lastIndex = index
    return rollsBack
  }

  /// Removes the entries up to and including `index`.
  package mutating func compact(through index: LogIndex) {
    precondition(
      index >= baseIndex && index <= lastIndex,
      "compaction index \(index) is outside the log range \(baseIndex)...\(lastIndex)")
    terms.rebase(to: index)
    changes.compact(through: index)
    baseIndex = index
  }

  /// Describes the first violated invariant, or `nil` if all invariants hold.
  package var brokenInvariant: String? {
    if let broken = terms.brokenInvariant ?? changes.brokenInvariant { return broken }
    if lastIndex < baseIndex {
      return "invalid log metadata: last index \(lastIndex) is below compacted index \(baseIndex)"
    }
    if terms.first.firstIndex != baseIndex {
      return "invalid log metadata: the list of terms must start at the last compacted index "
        + "\(baseIndex), but starts at index \(terms.first.firstIndex)"
    }
    for position in 1..<terms.runs.count
    where terms.runs[position].term <= terms.runs[position - 1].term {
      return "invalid log metadata: terms must increase, but term \(terms.runs[position].term) "
        + "follows term \(terms.runs[position - 1].term)"
    }
    if terms.last.firstIndex > lastIndex {
      return "invalid log metadata: the last term starts past the end of the log, at index "
        + "\(terms.last.firstIndex)"
    }
    if changes.first.index > baseIndex {
      return "invalid log metadata: no configuration is in effect at compacted index \(baseIndex)"
    }
    if changes.last.index > lastIndex {
      return "invalid log metadata: the last configuration is past the end of the log, at index "
        + "\(changes.last.index)"
    }
    return nil
  }
}
