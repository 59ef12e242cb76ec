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

  /// `pending` has the writes of sagas or of prepared parts in the range, in scan order. They take
  /// precedence over the stored records.
  static func read(
    _ scan: ScanCommand, of stateKey: StateKey, in view: some StateView, _ pending: [PendingRecord],
    omitting expired: ExpiredRecords
  ) throws(StorageError) -> ReadResult {
    let from = stateKey.record(scan.keyspace, scan.from)
    let to = scan.to.map { stateKey.record(scan.keyspace, $0) }
    var page = RecordPage(
      limit: min(max(scan.limit, 0), Limits.pageRecords), keysOnly: scan.keysOnly,
      descending: scan.descending, group: stateKey.group, pending: pending[...])
    page.records.reserveCapacity(min(page.limit, StateLimits.cachedScanRecords.group))
    try view.scan(
      from: from, to: to ?? stateKey.records(of: scan.keyspace).to, descending: scan.descending
    ) { page.add(StateKey.userKey(in: $0), stored: $1, expired, view) }
    if let failure = page.failure { throw failure }
    while !page.hasMore, let next = page.pending.popFirst() { _ = page.add(next.key, next.record) }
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
}
