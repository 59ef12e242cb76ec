internal import KVBase
internal import KVQuorum

/// When the next deletion or expiring value of each keyspace is due: then the replica's stable time
/// has reached it, nothing is shown of it any more, and it is removed from the store.
///
/// A row of the store stands for each, by keyspace and time. Another one may have taken the place
/// of a record without its row having been known: so the record is looked at before it is removed.
struct DueKeyspaces {
  struct Next: Sendable {
    var keyspace: KeyspaceID
    /// No row of it is due before; the last time there is: it has none.
    var time: HybridTime
  }

  /// By keyspace.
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

  /// The first row of a range.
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
    case .failure(let error): throw .damaged("a row of what is due: \(error)")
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

  func isAnyDue(at stable: HybridTime) -> Bool { next.contains { $0.time <= stable } }

  /// What is due, and from then on counts as removed.
  mutating func take(through stable: HybridTime) -> [Next] {
    let due = next.filter { $0.time <= stable }
    next.removeAll { $0.time <= stable }
    return due
  }

  mutating func drop(_ keyspace: KeyspaceID) { next.removeAll { $0.keyspace == keyspace } }
}
