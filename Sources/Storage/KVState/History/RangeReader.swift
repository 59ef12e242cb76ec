internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// Reads the keys of a history keyspace at one revision.
struct RangeReader<Store: StateStore> {
  private let source: HistorySource<Store>
  private let revision: Revision
  private let seesWrites: Bool

  /// A revision of 0 or less selects the current state, with the request's own writes.
  init(_ source: HistorySource<Store>, at revision: Revision = 0) {
    // Outside this range, rows are missing and the reader would silently skip keys.
    requireInvariant(
      revision <= 0 || revision >= source.head.floor && revision <= source.head.revision,
      "cannot read revision \(revision), only \(source.head.floor) to \(source.head.revision)")
    self.source = source
    self.revision = revision > 0 ? revision : source.head.revision
    seesWrites = revision <= 0 && !source.writes.isEmpty
  }

  private var mayMissDeleted: Bool {
    source.head.lastDelete > revision && !HistoryFault.deletedKeysForgotten.isPlanted
  }

  private func past(of key: Bytes) throws(Interruption) -> Record? {
    var found: Record?
    try source.scanPast(of: key, through: revision) { record, past in
      if past.end > revision { found = record }
      return false
    }
    return found
  }

  private func resolve(_ key: Bytes, _ stored: Record?) throws(Interruption) -> Record? {
    if seesWrites, let written = source.written(KeyName(source.keyspace, key)) { return written }
    guard let stored else { return mayMissDeleted ? try past(of: key) : nil }
    return stored.stamp.modified <= revision ? stored : try past(of: key)
  }

  @discardableResult
  private func scanSpans(
    in range: KeyRange, descending: Bool, visit: (Bytes, KeySpan) throws(Interruption) -> Bool
  ) throws(Interruption) -> Bool {
    let rows = HistoryRow.span
    let keyspace = source.keyspace
    let to = range.to.map { rows.key(keyspace, key: $0) } ?? rows.end(keyspace)
    let store: RecordSource<Store> = source.store
    return try source.scan(
      from: rows.key(keyspace, key: range.from), to: to, descending: descending
    ) { (row, record) throws(Interruption) in
      try visit(HistoryRow.fields(of: row), store.decode(record.value, KeySpan.init(from:)))
    }
  }

  /// Visits the selected records in key order, until `body` returns false. `expected` is the number
  /// that the caller probably needs.
  func visit(
    _ keys: KeySelector, descending: Bool = false, expected: Int = Limits.pageRecords,
    _ body: (Bytes, Record) throws(Interruption) -> Bool
  ) throws(Interruption) {
    if case .key(let key) = keys {
      let stored = try source.stored(KeyName(source.keyspace, key))
      if let record = try resolve(key, stored) { _ = try body(key, record) }
      return
    }
    var rest = keys.range
    // A write's first step reads batches, because its visited rows count towards an apply rule.
    if source.context.isRead || source.isLaterStep, !mayMissDeleted, !seesWrites {
      try source.scan(source.keyspace, from: rest.from, to: rest.to, descending: descending) {
        (key, stored) throws(Interruption) in
        if stored.stamp.modified <= revision { return try body(key, stored) }
        guard let record = try past(of: key) else { return true }
        return try body(key, record)
      }
      return
    }
    var size = expected
    while true {
      let (candidates, last) = try candidates(in: rest, descending: descending, limit: size)
      for (key, stored) in candidates {
        if let record = try resolve(key, stored), try !body(key, record) { return }
      }
      guard let last else { return }
      rest.advance(past: last, descending: descending)
      size = min(4 * size, Limits.pageRecords)
    }
  }

  /// Returns the first keys of a range that may exist at the revision, with their stored records.
  /// `last` is the key up to which the list is complete, or `nil` for the end of the range.
  private func candidates(in range: KeyRange, descending: Bool, limit: Int) throws(Interruption)
    -> (keys: [(key: Bytes, stored: Record?)], last: Bytes?)
  {
    var found = [(key: Bytes, stored: Record?)]()
    var bytes = 0
    var covered = range
    var last: Bytes?
    func stop(at key: Bytes) -> Bool {
      last = key
      if descending { covered.from = key } else { covered.to = Bytes(key.array + [0]) }
      return false
    }
    // Without this bound, each batch would visit all remaining tombstones of a large delete.
    if mayMissDeleted, source.context.isRead {
      var count = 0
      try scanSpans(in: range, descending: descending) { key, span in
        if span.deleted == 0 || span.deleted > revision { count += 1 }
        return count < limit || stop(at: key)
      }
    }
    try source.scan(source.keyspace, from: covered.from, to: covered.to, descending: descending) {
      found.append(($0, $1))
      bytes += $0.count + $1.value.count
      return found.count < limit && bytes < Limits.pageBytes || stop(at: $0)
    }
    let storedCount = found.count
    if mayMissDeleted {
      try scanSpans(in: covered, descending: descending) { key, span in
        if span.deleted > revision { found.append((key, nil)) }
        return found.count - storedCount < limit || stop(at: key)
      }
    } else if seesWrites {
      for slot in try source.writes(in: covered) where !slot.isStored {
        found.append((slot.name.key, nil))
      }
    }
    if found.count > storedCount {
      found.removeAll { !covered.contains($0.key) }
      found.sort { descending ? $1.key < $0.key : $0.key < $1.key }
    }
    return (found, last)
  }

  private func count(_ range: KeyRange) throws(Interruption) -> Int64 {
    var count: Int64?
    if let known = source.context.counts?.latest(range, in: source.keyspace, through: revision) {
      // Reading the changes since then is worthwhile if they are fewer than the keys.
      count = try ChangeLog(source).growth(
        of: range, after: known.revision, through: revision, limit: Int(known.count)
      ).map { known.count + $0 }
    }
    let total = if let count { count } else { try countSpans(range) }
    source.context.counts?.insert(total, of: range, in: source.keyspace, at: revision)
    return total
  }

  private func countSpans(_ range: KeyRange) throws(Interruption) -> Int64 {
    var count: Int64 = 0
    try scanSpans(in: range, descending: false) { (key, span) throws(Interruption) in
      if span.created <= revision {
        if span.deleted == 0 || span.deleted > revision { count += 1 }
      } else if mayMissDeleted, try past(of: key) != nil {
        count += 1
      }
      return true
    }
    for slot in seesWrites ? try source.writes(in: range) : [] {
      count += (slot.record == nil ? 0 : 1) - (slot.isStored ? 1 : 0)
    }
    return count
  }

  /// - Parameter mayEndEarly: Whether the caller can continue a page that is in key order.
  func page(_ query: RangeQuery, mayEndEarly: Bool) throws(Interruption) -> RangePage {
    if query.content == .countOnly, case .range(let range) = query.keys {
      return RangePage(count: query.counts ? try count(range) : 0)
    }
    var builder = PageBuilder(query, mayEndEarly: mayEndEarly)
    let descending = query.sortField == .key && query.descending
    try visit(query.keys, descending: descending, expected: builder.expected) {
      builder.add($1.revisioned($0), scannedBytes: source.visitedBytes)
    }
    guard var page = builder.finish() else { throw source.head.refusal(.tooLarge) }
    if !query.counts {
      page.count = 0
    } else if page.more, query.sortField == .key, let last = page.records.last,
      !HistoryFault.countStopsAtLimit.isPlanted
    {
      var rest = query.keys.range
      let before = page.count
      let total = try count(rest)
      rest.advance(past: last.key, descending: descending)
      source.context.counts?.insert(total - before, of: rest, in: source.keyspace, at: revision)
      page.count = total
    }
    return page
  }
}
