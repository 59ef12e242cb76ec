internal import KVBase
internal import KVCommand

/// Accumulates one page of a scan.
struct RecordPage {
  private let limit: Int
  private let keysOnly: Bool
  private let descending: Bool
  private let group: GroupID
  private var pending: ArraySlice<PendingRecord>
  private var records: [ScannedRecord] = []
  /// Whether a record did not fit in the page.
  private var hasMore = false
  private var bytes = 0
  private var failure: StorageError?
  /// Set in a counted scan.
  private var runs: Runs?

  private struct Runs {
    /// The number of keys that the last record stands for.
    var keys: UInt8 = 0
    var passedBytes: Int = 0
  }

  /// `pending` has the writes of sagas or of prepared parts in the range, in scan order. They take
  /// precedence over the stored records.
  static func read(
    _ scan: ScanCommand, of stateKey: StateKey, in view: some StateView, _ pending: [PendingRecord],
    omitting expired: ExpiredRecords
  ) throws(StorageError) -> ReadResult {
    let isOfSagas: Bool = scan.keyspace == .sagas
    let pending = isOfSagas ? try ParkedSagas.records(in: scan, stateKey, in: view) : pending
    let from = stateKey.record(scan.keyspace, scan.from)
    let to = scan.to.map { stateKey.record(scan.keyspace, $0) }
    var page = RecordPage(
      limit: min(max(scan.limit, 0), Limits.pageRecords), keysOnly: scan.keysOnly,
      descending: scan.descending, group: stateKey.group, pending: pending[...])
    if scan.isCounted, !isOfSagas { page.runs = Runs() }
    page.records.reserveCapacity(min(page.limit, StateLimits.reservedPageRecords))
    try view.scan(
      from: from, to: to ?? stateKey.records(of: scan.keyspace).to, descending: scan.descending
    ) { page.add(StateKey.userKey(in: $0), stored: $1, expired, view) }
    if let failure = page.failure { throw failure }
    while !page.hasMore, let next = page.pending.popFirst() { _ = page.add(next.key, next.record) }
    page.endRun()
    return .page(page.records, more: page.hasMore)
  }

  /// Returns whether the scan continues.
  private mutating func add(
    _ key: Bytes, stored: Bytes, _ expired: ExpiredRecords, _ view: some StateView
  ) -> Bool {
    while let next = pending.first, next.key == key || (next.key < key) != descending {
      pending.removeFirst()
      guard add(next.key, next.record) else { return false }
      if next.key == key { return true }
    }
    do throws(StorageError) {
      let record: Record = try RecordFormat.record(stored, of: group, key)
      if record.canExpire, try expired.contains(record, at: key, in: view) { return true }
      return add(key, record)
    } catch {
      failure = error
      return false
    }
  }

  /// Adds a record, or returns false if it does not fit. A `nil` record is skipped: it stands for a
  /// key that a pending write deletes.
  private mutating func add(_ key: Bytes, _ found: Record?) -> Bool {
    guard var record = found else { return true }
    if let runs { return count(ScannedRecord(key: key, record: record), after: runs) }
    if keysOnly { record.value = Bytes() }
    // The key can share a buffer with the value, which this page does not count.
    let scanned = ScannedRecord(key: keysOnly ? key.detached() : key, record: record)
    bytes += scanned.pageBytes
    guard records.count < limit, records.isEmpty || bytes <= Limits.pageBytes else {
      hasMore = true
      return false
    }
    records.append(scanned)
    return true
  }

  /// A record that can expire ends its run, because the read must still check its deadline.
  private mutating func count(_ scanned: ScannedRecord, after runs: Runs) -> Bool {
    let extends: Bool = runs.keys < ScanCommand.runKeys && records.last?.record.canExpire == false
    // The margin is for the keys that end this run and the next.
    let hasRoom: Bool = records.count < limit && bytes + 3 * Limits.keyBytes <= Limits.pageBytes
    guard runs.passedBytes < StateLimits.countedBytes, extends || hasRoom else {
      hasMore = true
      return false
    }
    if extends { records.removeLast() } else { endRun() }
    records.append(scanned)
    self.runs = Runs(
      keys: extends ? runs.keys + 1 : 1,
      passedBytes: runs.passedBytes + scanned.pageBytes)
    return true
  }

  private mutating func endRun() {
    guard let runs, var last: ScannedRecord = records.popLast() else { return }
    last.key = last.key.detached()
    last.record.value = Bytes([runs.keys])
    bytes += last.pageBytes
    records.append(last)
  }
}
