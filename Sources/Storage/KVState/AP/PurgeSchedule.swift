internal import KVBase
internal import KVLeaderless

/// Tracks when the next tombstone or expiring value of each keyspace is due to be purged. A record
/// is due when the replica's stable time (up to which all replicas agree) reaches its purge time.
/// It is then invisible to readers and can be removed from the store.
///
/// The store has a *purge index* with one row for each such record, ordered by keyspace and time. A
/// record can be overwritten without its index row being removed, so the record is checked again
/// before it is purged.
struct PurgeSchedule {
  struct Next: Sendable {
    var keyspace: KeyspaceID
    /// Nothing in the keyspace is due to be purged before this time.
    var time: HybridTime
  }

  /// Sorted by keyspace.
  private var next: [Next] = []

  init() {}

  init<View: StateView>(of key: StateKey, from view: View) throws(StorageError) {
    var from: Bytes? = key.start(of: .due)
    while let start = from {
      let found = try Self.first(from: start, to: key.end, view)
      if let found { note(found.keyspace, found.time) }
      from = found.map { key.due($0.keyspace).to }
    }
  }

  /// Returns the keyspace and due time of the first entry in this range of the store's purge index.
  static func first<View: StateView>(
    from: Bytes, to: Bytes, _ view: View
  ) throws(StorageError) -> Next? {
    var found: Result<Next, WireError>?
    try view.scan(from: from, to: to, descending: false) { row, _ in
      do throws(WireError) {
        let (name, time) = try StateKey.due(inSuffix: StateKey.suffix(of: row))
        found = .success(Next(keyspace: name.keyspace, time: time))
      } catch {
        found = .failure(error)
      }
      return false
    }
    switch found {
    case .success(let next): return next
    case .failure(let error): throw .damaged("damaged row in the purge index: \(error)")
    case nil: return nil
    }
  }

  mutating func note(_ keyspace: KeyspaceID, _ time: HybridTime) {
    let at = next.firstIndex { $0.keyspace >= keyspace } ?? next.count
    if at < next.count, next[at].keyspace == keyspace {
      next[at].time = min(next[at].time, time)
    } else {
      next.insert(Next(keyspace: keyspace, time: time), at: at)
    }
  }

  var earliest: HybridTime? { next.lazy.map(\.time).min() }

  func isAnyDue(at stable: HybridTime) -> Bool { next.contains { $0.time <= stable } }

  /// Removes and returns the keyspaces that may have records due at or before `stable`.
  mutating func take(through stable: HybridTime) -> [Next] {
    let due = next.filter { $0.time <= stable }
    next.removeAll { $0.time <= stable }
    return due
  }

  mutating func drop(_ keyspace: KeyspaceID) { next.removeAll { $0.keyspace == keyspace } }
}
