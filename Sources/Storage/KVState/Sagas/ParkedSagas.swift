internal import KVBase
internal import KVCommand
internal import KVSaga

/// Reads the keyspace `parkedSagas`, which has the record of each parked saga under its ID. It is
/// never loaded into memory. The deadline of a row is the saga's timer.
enum ParkedSagas {
  static func saga(_ row: Record, of id: Bytes, in group: GroupID) throws(StorageError)
    -> SagaRecord
  {
    do throws(WireError) {
      return try SagaRecord(decoding: row.value.detached())
    } catch {
      throw .damaged("cannot decode the stored saga \(id) of \(group): \(error)")
    }
  }

  /// Returns the record with which a get reports a parked saga, if there is one.
  static func record(of id: Bytes, _ key: StateKey, in view: some StateView) throws(StorageError)
    -> Record?
  {
    let stored: Bytes? = try view.get(key.record(.parkedSagas, id))
    return try RecordFormat.record(ifStored: stored, of: key.group, id).map(withoutTimer)
  }

  /// Returns the first parked sagas in the range of a scan of `sagas`: more than fit in its page,
  /// unless they are all.
  static func records(in scan: ScanCommand, _ key: StateKey, in view: some StateView)
    throws(StorageError) -> [PendingRecord]
  {
    var rows: [(id: Bytes, stored: Bytes)] = []
    var bytes = 0
    try view.scan(
      from: key.record(.parkedSagas, scan.from),
      to: scan.to.map { key.record(.parkedSagas, $0) } ?? key.records(of: .parkedSagas).to,
      descending: scan.descending
    ) {
      rows.append((StateKey.userKey(in: $0), $1))
      bytes += scan.keysOnly ? 0 : $1.count
      return rows.count <= min(scan.limit, Limits.pageRecords) && bytes <= 2 * Limits.pageBytes
    }
    return try rows.map { (row) throws(StorageError) in
      let record: Record = try RecordFormat.record(row.stored, of: key.group, row.id)
      return PendingRecord(key: row.id, record: withoutTimer(record))
    }
  }

  private static func withoutTimer(_ row: Record) -> Record {
    Record(version: row.version, value: row.value)
  }
}

/// The work of a sweep for the parked sagas. It reads those whose timers are due, and the next rows
/// of the queues whose heads run low.
struct SagaSweep: Sendable {
  /// Maximum number of sagas that one sweep wakes. All replicas must agree.
  private static var sagaLimit: Int { 32 }

  let room: Int
  var refills: [SagaQueues.Refill]
  private(set) var due: [SagaRecord] = []

  init(room: Int, refills: [SagaQueues.Refill]) {
    self.room = min(room, Self.sagaLimit)
    self.refills = refills
  }

  mutating func run<Store>(
    _ index: DeadlineBounds, at time: GroupTime, on source: RecordSource<Store>,
    _ effects: inout EntryEffects
  ) throws(Interruption) {
    // The copy keeps these reads out of the limits of the entry's other work.
    var source: RecordSource<Store> = source
    for at in refills.indices {
      let (rows, isComplete) = try source.records(
        .sagaQueues, in: refills[at].range, descending: false, limit: refills[at].limit)
      for row in rows {
        refills[at].places.append(try source.decode(row.key, QueuePlace.init(from:)))
      }
      refills[at].isComplete = isComplete
    }
    guard let bound = index.bounds.first(where: { $0.first.queue.kind == .sagaTimer }),
      bound.isLoose || bound.first.deadline.isDue(at: time)
    else { return }
    let range = KeyRange(from: bound.first.encoded, to: bound.first.queue.end)
    var first: DeadlineRow?
    // One more row supplies the queue's new bound.
    let (rows, _) = try source.records(.deadlines, in: range, descending: false, limit: room + 1)
    for (count, scanned) in rows.enumerated() {
      let row: DeadlineRow = try source.decode(scanned.key, DeadlineRow.init(from:))
      guard count < room, row.deadline.isDue(at: time) else {
        first = row
        break
      }
      guard let stored: Record = try source.record(.parkedSagas, row.key),
        stored.deadline == row.deadline
      else {
        effects.staleRows.append(row)
        continue
      }
      due.append(
        try source.decode(stored.value.detached()) { (reader) throws(WireError) in
          try SagaRecord(decoding: reader.readRest())
        })
    }
    effects.scannedQueues.append((bound.first.queue, first))
  }
}
