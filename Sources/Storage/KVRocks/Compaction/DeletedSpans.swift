internal import KVBase
internal import KVState

/// A key range that may contain deleted rows: `from` ≤ key < `to`.
struct DeletedSpan: Sendable {
  /// The cases are in the order in which a pass compacts them.
  enum Kind: Comparable, Sendable {
    /// A range deletion within a replica, such as a dropped keyspace.
    case range
    /// A range deletion of a whole copy of a replica's state.
    case replica
    /// Single rows of one area were deleted, or a scan had to skip them.
    case rows
  }

  /// The deletions of a queue never end, so these two constants limit the wait for them.
  static let mostWaitedPasses: Int = 60
  static let mostSkippedRows: Int = 100_000

  var kind: Kind
  var from: Bytes
  var to: Bytes
  /// The deleted keys that still need a sample. A range deletion contributes only its first key.
  var unsampled: UnsampledKeys
  /// RocksDB's sequence number after the first of those deletions. An older view still needs the
  /// row.
  var sequence: UInt64
  /// The sequence number after the span's latest deletion.
  var lastSequence: UInt64
  /// The first key that was noted since the last pass. It is sampled before the other keys, which
  /// may take many passes.
  var priorityKey: Bytes?
  /// The work that scans and samples have spent on the deleted rows (`CompactionBudget`).
  var skipCost: Int = 0
  /// The first keys of the garbage that was not worth its compaction. Further deletions or scans
  /// in the area cause another sample.
  var deferred: UnsampledKeys = UnsampledKeys()
  /// The number of passes that have waited for the end of the deletions.
  var waitedPasses: Int = 0

  /// Returns whether the span waits for another pass, because a deletion or a scan has noted it
  /// after the sequence number `previous`. A bulk deletion would otherwise have its files rewritten
  /// several times.
  mutating func waitsForDeletions(after previous: UInt64) -> Bool {
    let waits: Bool =
      kind == .rows && lastSequence > previous && waitedPasses < Self.mostWaitedPasses
      && skipCost < Self.mostSkippedRows * CompactionBudget.bytesPerSkippedRow
    if waits { waitedPasses += 1 }
    return waits
  }

  mutating func resumeDeferred() {
    unsampled.formUnion(deferred)
    deferred = UnsampledKeys()
  }
}

/// Remembers where rows were deleted, for `RocksCompactor`. The spans are only hints, so losing one
/// costs space but never data. A survey of the whole store replaces them after a restart.
///
/// An *area* is the set of keys with the same replica, kind and keyspace. The deleted rows of an
/// area share one span.
struct DeletedSpans: Sendable {
  /// Maximum number of spans. At the limit, all are forgotten and a survey finds them again.
  static let limit = 16_384
  private static let areaBytes = StateKey.prefixSize + 5

  private var spans: [Bytes: DeletedSpan] = [:]
  /// The key at which the survey continues, or `nil` if it is complete.
  var surveyFrom: Bytes? = Bytes()

  /// Whether deleting this row can leave a significant amount of garbage. A replica has only a
  /// bounded number of metadata and session rows.
  static func tracks(_ key: Bytes) -> Bool {
    key.count >= areaBytes && key[StateKey.prefixSize] >= StateKey.Kind.record.rawValue
  }

  /// Returns the first key after the area of `key`, or `nil` if there is none. A replica's metadata
  /// and session rows count as one area, because each progress row would otherwise be surveyed.
  static func endOfArea(of key: Bytes) -> Bytes? {
    let records = StateKey.Kind.record.rawValue
    if key.count > StateKey.prefixSize, key[StateKey.prefixSize] < records {
      return Bytes(key[0..<StateKey.prefixSize].array + [records])
    }
    var end = area(of: key).array
    while end.last == .max { end.removeLast() }
    guard let last = end.popLast() else { return nil }
    return Bytes(end + [last + 1])
  }

  static func area(of key: Bytes) -> Bytes { key[0..<min(key.count, areaBytes)] }

  mutating func noteRow(_ key: Bytes, sequence: UInt64) {
    guard let at = spans.index(forKey: Self.area(of: key)), spans.values[at].priorityKey != nil,
      spans.values[at].unsampled.contains(key)
    else { return note(.rows, from: key, to: Bytes(key.array + [0]), sequence: sequence) }
    spans.values[at].lastSequence = max(spans.values[at].lastSequence, sequence)
  }

  mutating func noteRange(from: Bytes, to: Bytes, sequence: UInt64) {
    note(from.count < Self.areaBytes ? .replica : .range, from: from, to: to, sequence: sequence)
  }

  mutating func note(
    _ kind: DeletedSpan.Kind, from: Bytes, to: Bytes, sequence: UInt64, skipCost: Int = 0
  ) {
    guard from < to else { return }
    // Copy the keys, because a slice would keep its whole buffer alive.
    let from = from.detached()
    add(
      DeletedSpan(
        kind: kind, from: from, to: to.detached(), unsampled: UnsampledKeys(from),
        sequence: sequence, lastSequence: sequence, priorityKey: from, skipCost: skipCost))
  }

  /// Adds a span, or merges it with the span that starts in the same area.
  mutating func add(_ span: DeletedSpan) {
    let area = Self.area(of: span.from)
    guard var known = spans.removeValue(forKey: area) else {
      if spans.count >= Self.limit {
        spans = [:]
        surveyFrom = Bytes()
      }
      spans[area] = span
      return
    }
    known.from = min(known.from, span.from)
    known.to = max(known.to, span.to)
    if span.kind != .rows { known.kind = span.kind }
    if !span.unsampled.isEmpty, known.unsampled.isEmpty || span.kind != .rows {
      known.sequence = span.sequence
    }
    known.lastSequence = max(known.lastSequence, span.lastSequence)
    known.priorityKey = known.priorityKey ?? span.priorityKey
    known.unsampled.formUnion(span.unsampled)
    known.deferred.formUnion(span.deferred)
    known.skipCost += span.skipCost
    known.waitedPasses = max(known.waitedPasses, span.waitedPasses)
    spans[area] = known
  }

  /// Makes the deferred garbage of these areas due again, or that of all areas.
  mutating func resumeDeferred(in areas: [Bytes]? = nil) {
    for area in areas ?? Array(spans.keys) { spans[area]?.resumeDeferred() }
  }

  /// Removes and returns, in any order, the spans with unsampled keys that `isDue` accepts.
  mutating func take(where isDue: (DeletedSpan) -> Bool) -> [DeletedSpan] {
    let due = spans.filter { !$0.value.unsampled.isEmpty && isDue($0.value) }
    for area in due.keys { spans[area] = nil }
    return Array(due.values)
  }
}
