package import KVBase
package import KVLeaderless

extension APStates {
  /// Runs a query against a replica's current state. Unless `tier` is `.all`, returns `nil` if the
  /// query needs a store view or data outside `tier`. `.sums`, `.outlines` and all queries with
  /// the tier `.memory` must run on the apply thread. The others may run on any thread.
  package func read(
    _ partition: PartitionID, _ query: APQuery, tier: ReadTier,
    until cancellation: ReadCancellation? = nil
  ) throws(StorageError) -> APQueryResponse? {
    switch query {
    case .sums(let through): return recentSums(partition, through: through)
    case .outlines(let slots): return recentKeyDigests(partition, slots)
    case .record(let name, let policy):
      if tier == .memory { return try readInMemory(partition, name, policy) }
      if let answer = try read(partition, name, policy, tier) { return answer }
    default: break
    }
    guard tier == .all else { return nil }
    let view = try store.makeView()
    if let cancellation { view.observe(cancellation) }
    return try APView(partition, view, limits).run(query)
  }

  /// Reads `ShortPages` with one view and one iterator, which cost more than such a page. It may
  /// block on file I/O.
  package func read(_ pages: [ShortPage], until cancellation: ReadCancellation?)
    throws(StorageError) -> [APQueryResponse]
  {
    // One more row shows whether a page is the last.
    let rows: Int = 1 + (pages.first?.range.limit ?? 0)
    let view = try store.makeView(forScansOf: rows)
    if let cancellation { view.observe(cancellation) }
    return try ShortPages.read(pages, in: view, limits)
  }

  /// Fast path that reads one record without a store view, which would cost more than the read. The
  /// record must be paired with the stable time that was in effect when it was read. Returns `nil`
  /// if that time may have changed during the read, or if the record is not available in `tier`.
  func read(
    _ partition: PartitionID, _ name: KeyName, _ policy: ConflictPolicy, _ tier: ReadTier
  ) throws(StorageError) -> APQueryResponse? {
    let before = published.withLock { $0[partition] }
    guard before?.isChanging != true else { return nil }
    let stable = before?.stable ?? .zero
    if before?.dropped.contains(name.keyspace) == true {
      return APQueryResponse(.keyspaceDropped, stable: stable)
    }
    let key = StateKey(partition).record(name.keyspace, name.key)
    let found = try tier == .memory ? store.probe(key) : store.get(key, tier: tier)
    guard published.withLock({ $0[partition]?.changes }) == before?.changes else { return nil }
    let purge = before?.purge ?? PurgePoints()
    return try APQueryResponse(found, name, policy, stable: stable, purge: purge)
  }
}

extension APQuery {
  /// The limit of a page that is worth reading together with others, and otherwise `nil`.
  package var shortPageLimit: Int? {
    guard case .page(let range) = self else { return nil }
    return (1...StateLimits.sharedPageRecords).contains(range.limit) ? range.limit : nil
  }
}

extension APQueryResponse {
  /// Returns `nil` if the lookup was incomplete.
  init?(
    _ found: StateLookup, _ name: KeyName, _ policy: ConflictPolicy, stable: HybridTime,
    purge: PurgePoints
  ) throws(StorageError) {
    var record: APRecord
    switch found {
    case .value(let stored): record = try APRecord(stored: stored, name)
    case .absent: record = APRecord(policy)
    case .incomplete: return nil
    }
    record.trim(through: stable, purge: purge)
    self.init(.record(record), stable: stable)
  }
}

/// Reads a replica's state from a snapshot of the store, so that the records and the replica's
/// metadata are from the same moment.
struct APView<View: StateView> {
  private let key: StateKey
  private let view: View
  private let limits: ReplicaLimits
  private let stable: HybridTime
  private let purge: PurgePoints
  private let dropped: KeyspaceIDSet

  init(_ partition: PartitionID, _ view: View, _ limits: ReplicaLimits) throws(StorageError) {
    self.limits = limits
    key = StateKey(partition)
    self.view = view
    let head = try APState.loadHead(partition, from: view)
    stable = head.progress.stable
    purge = head.progress.purge
    dropped = head.dropped
  }

  func run(_ query: APQuery) throws(StorageError) -> APQueryResponse {
    let answer: APQueryResult =
      switch query {
      case .record(let name, let policy): try record(name, policy)
      case .records(let names): try records(names)
      case .page(let range): try page(range)
      case .hints(let replica, let after, let limit):
        try hints(replica, after: after, limit: limit)
      case .digests(let range): try digests(range)
      case .sums, .outlines: .sums(nil)
      }
    return APQueryResponse(answer, stable: stable)
  }

  private func record(
    _ name: KeyName, _ policy: ConflictPolicy
  ) throws(StorageError) -> APQueryResult {
    guard !dropped.contains(name.keyspace) else { return .keyspaceDropped }
    return .record(try find(name) ?? APRecord(policy))
  }

  /// Returns the key's record without its purgeable data, or `nil` if nothing is left.
  private func find(_ name: KeyName, known: Bytes? = nil) throws(StorageError) -> APRecord? {
    var stored: Bytes? = known
    if stored == nil { stored = try view.get(key.record(name.keyspace, name.key)) }
    guard let stored else { return nil }
    let record = try APRecord(stored: stored, name).trimmed(through: stable, purge: purge)
    return record.isEmpty ? nil : record
  }

  private func records(_ names: [KeyName]) throws(StorageError) -> APQueryResult {
    var records: [KeyedRecord] = []
    var bytes = 0
    let rows: [Bytes] = names.map { key.record($0.keyspace, $0.key) }
    let scanned: [Bytes?] = try DenseRows.scan(rows[...], bytes: limits.apPageBytes) { view }
    for (at, name) in names.enumerated() where !dropped.contains(name.keyspace) {
      let found: APRecord? = try find(name, known: at < scanned.count ? scanned[at] : nil)
      guard let record = found.map({ KeyedRecord(name, $0) }) else { continue }
      bytes += record.size
      guard records.isEmpty || bytes <= limits.apPageBytes else {
        return .records(records, of: at)
      }
      records.append(record)
    }
    return .records(records, of: names.count)
  }

  private func page(_ range: RecordRange) throws(StorageError) -> APQueryResult {
    guard !dropped.contains(range.keyspace) else { return .keyspaceDropped }
    let all = key.records(of: range.keyspace)
    let from = range.from.isEmpty ? all.from : key.record(range.keyspace, range.from)
    let to = range.to.map { key.record(range.keyspace, $0) } ?? all.to
    let limit = min(max(range.limit, 0), Limits.pageRecords)
    var records: [KeyedRecord] = []
    var bytes = 0
    var more = false
    var problem: StorageError?
    try view.scan(from: from, to: to, descending: range.descending) { row, stored in
      do throws(StorageError) {
        let name = KeyName(range.keyspace, StateKey.userKey(in: row))
        let record = KeyedRecord(
          name, try APRecord(stored: stored, name).trimmed(through: stable, purge: purge))
        guard !record.record.isEmpty else { return true }
        bytes += record.size
        guard records.count < limit, records.isEmpty || bytes <= limits.apPageBytes else {
          more = true
          return false
        }
        records.append(record)
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw problem }
    return .page(records, more: more)
  }

  private func hints(
    _ replica: ReplicaID, after: KeyName?, limit: Int
  ) throws(StorageError) -> APQueryResult {
    let all = key.hints(of: replica)
    // Appending a zero byte gives the smallest key after `after`.
    let from = after.map { Bytes(key.hint(replica, $0.keyspace, $0.key).array + [0]) } ?? all.from
    var names: [KeyName] = []
    var bytes = 0
    var more = false
    var problem: WireError?
    try view.scan(from: from, to: all.to, descending: false) { row, _ in
      do throws(WireError) {
        guard let name = try StateKey.hint(inSuffix: StateKey.suffix(of: row)).1 else {
          return true
        }
        guard names.count < limit, bytes < StateLimits.hintPageBytes else {
          more = true
          return false
        }
        names.append(name)
        bytes += name.key.count
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw .damaged("damaged hint data for replica \(replica): \(problem)") }
    return .hints(names, more: more)
  }

  private func digests(_ range: ScrubRange) throws(StorageError) -> APQueryResult {
    let all = key.records(of: range.keyspace)
    // Always report the next keyspace, even in a partial result. If another replica has dropped the
    // current keyspace, the scrub skips the rest of it and needs to know where to continue.
    let nextKeyspace = try view.firstKeyspace(from: all.to, key)
    guard !dropped.contains(range.keyspace) else {
      return .digests(RangeSums([], next: nextKeyspace, isDropped: true))
    }
    // Appending a zero byte gives the smallest key after `last`.
    func next(_ last: Bytes) -> Bytes { Bytes(key.record(range.keyspace, last).array + [0]) }
    var digests = APDigests()
    var sums: [RangeSum] = []
    var open: RangeSum?
    var visited = range.after
    var bytes = 0
    let left = try view.scanRecords(
      from: range.after.map(next) ?? all.from, to: range.through.map(next) ?? all.to,
      limit: min(max(1, range.limit), limits.scannedRecords)
    ) { name, record in
      visited = name.key
      let record = record.trimmed(through: stable, purge: purge)
      guard !record.isEmpty else { return }
      var sum = open ?? RangeSum(last: name.key, sum: RecordSum())
      sum.last = name.key
      sum.sum.add(digests.digest(of: name, record, after: .zero))
      open = sum
      // End a checksum range at each key whose hash is divisible by `recordsPerSum`. Limit the
      // response size, because adversarial keys could all have such a hash.
      guard digests.hash(of: name) % UInt64(range.recordsPerSum) == 0, bytes < Limits.pageBytes
      else { return }
      bytes += name.key.count
      sums.append(sum)
      open = nil
    }
    if let open { sums.append(open) }
    return .digests(
      RangeSums(sums, through: left == nil ? nil : visited, next: nextKeyspace))
  }
}

extension StateView {
  /// Returns the first keyspace in which the replica has records at or after the store key `row`.
  /// Takes one seek, regardless of the number of records.
  func firstKeyspace(from row: Bytes, _ key: StateKey) throws(StorageError) -> KeyspaceID? {
    let first = try firstRow(from: row, to: key.records(of: KeyspaceID(.max)).to)
    return try first.map { row throws(StorageError) in try StateKey.recordName(in: row).keyspace }
  }

  /// Returns the key of the first row in the range, or of the last row if `descending` is set.
  func firstRow(
    from: Bytes, to: Bytes, descending: Bool = false
  ) throws(StorageError) -> Bytes? {
    var first: Bytes?
    try scan(from: from, to: to, descending: descending) { row, _ in
      first = row.detached()
      return false
    }
    return first
  }
}
