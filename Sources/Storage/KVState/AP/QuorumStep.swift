internal import KVBase
internal import KVQuorum

/// What a replica's state needs of files and the applying thread must not wait for: the rows that
/// are due, and after a restart the recent keys. Another thread finds it (`find`), and the next
/// call of `apply` takes it over.
struct QuorumStep: Sendable {
  /// A row that is due.
  struct Due: Sendable {
    var row: Bytes
    var name: KeyName
    var isDeletion: Bool
    /// Nothing is shown of the record any more; otherwise a later one has taken its place.
    var isGone: Bool
  }

  struct Recent: Sendable {
    var name: KeyName
    var record: RecentRecord
  }

  let partition: PartitionID
  private let key: StateKey
  /// As of the order.
  let stable: HybridTime
  let emptied: Int
  let asked: [DueKeyspaces.Next]
  /// Where the scan for recent keys goes on; `nil`: none is needed.
  let scanned: Bytes?

  private(set) var isDone = false
  private(set) var due: [Due] = []
  /// Rows that are left of what was asked for, and what is due next.
  private(set) var next: [DueKeyspaces.Next] = []
  private(set) var recent: [Recent] = []
  /// `nil`: the scan has come to the end.
  private(set) var nextScanned: Bytes?

  init(_ state: borrowing QuorumState, asked: [DueKeyspaces.Next]) {
    partition = state.partition
    key = state.key
    stable = state.progress.stable
    emptied = state.recent.emptied
    self.asked = asked
    scanned = state.scanned
  }

  mutating func find<View: StateView>(in view: View) throws(StorageError) {
    for keyspace in asked { try findDue(keyspace, view) }
    if let scanned { try findRecent(from: scanned, view) }
    isDone = true
  }

  private mutating func findDue<View: StateView>(
    _ asked: DueKeyspaces.Next, _ view: View
  ) throws(StorageError) {
    var problem: WireError?
    var found: [Due] = []
    var next: DueKeyspaces.Next?
    let room = Limits.dueRows - due.count
    try view.scan(
      from: key.due(asked.keyspace, asked.time, Bytes()), to: key.due(asked.keyspace).to,
      descending: false
    ) { row, value in
      do throws(WireError) {
        let (name, time) = try StateKey.due(inSuffix: StateKey.suffix(of: row))
        guard time <= stable, found.count < room else {
          next = DueKeyspaces.Next(keyspace: asked.keyspace, time: time)
          return false
        }
        let isDeletion = try QuorumRowFormat.isDeletion(due: value)
        found.append(Due(row: row, name: name, isDeletion: isDeletion, isGone: false))
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw .damaged("rows of what is due in \(asked.keyspace): \(problem)") }
    if let next { self.next.append(next) }
    for at in found.indices {
      let name = found[at].name
      guard let stored = try view.get(key.record(name.keyspace, name.key)) else { continue }
      let record = try QuorumRecord(stored: stored, name)
      found[at].isGone = record.trimmed(through: stable).isEmpty
    }
    due += found
  }

  private mutating func findRecent<View: StateView>(
    from: Bytes, _ view: View
  ) throws(StorageError) {
    var digests = QuorumDigests()
    var recent: [Recent] = []
    let stable = stable
    nextScanned = try view.scanRecords(from: from, to: key.start(of: .hint)) { name, record in
      let hash = digests.hash(of: name)
      let trimmed = record.trimmed(through: stable)
      if let known = RecentRecord(name, hash: hash, trimmed, after: stable, &digests) {
        recent.append(Recent(name: name, record: known))
      }
    }
    self.recent = recent
  }
}

extension StateView {
  /// Visits records as far as one step goes; where the next one goes on, `nil`: that was all.
  func scanRecords(
    from: Bytes, to: Bytes, limit: Int = Limits.scannedRecords,
    visit: (KeyName, QuorumRecord) -> Void
  ) throws(StorageError) -> Bytes? {
    var next: Bytes?
    var problem: StorageError?
    var count = 0
    var bytes = 0
    try scan(from: from, to: to, descending: false) { key, stored in
      guard count < limit, bytes < Limits.scannedBytes else {
        next = key
        return false
      }
      count += 1
      bytes += stored.count
      do throws(StorageError) {
        let name = try StateKey.recordName(in: key)
        visit(name, try QuorumRecord(stored: stored, name))
        return true
      } catch {
        problem = error
        return false
      }
    }
    if let problem { throw problem }
    return next
  }
}
