internal import KVBase
internal import KVCommand

/// Recent counts of ranges, including the rest that a page has left. A count at a revision never
/// changes.
final class CountCache: Sendable {
  struct Entry: Equatable {
    var count: Int64
    var revision: Revision
    var keyspace: KeyspaceID
    var range: KeyRange
  }

  /// The least recently inserted count is dropped at this limit.
  private static var limit: Int { 512 }
  private let entries = Locked([Entry]())

  func latest(_ range: KeyRange, in keyspace: KeyspaceID, through revision: Revision) -> Entry? {
    entries.withLock {
      $0.lazy.filter { $0.keyspace == keyspace && $0.revision <= revision && $0.range == range }
        .max { $0.revision < $1.revision }
    }
  }

  func insert(_ count: Int64, of range: KeyRange, in keyspace: KeyspaceID, at revision: Revision) {
    let range = KeyRange(from: range.from.detached(), to: range.to?.detached())
    let entry = Entry(count: count, revision: revision, keyspace: keyspace, range: range)
    entries.withLock {
      if let at = $0.lastIndex(of: entry) { $0.remove(at: at) }
      if $0.count == Self.limit { $0.removeFirst() }
      $0.append(entry)
    }
  }
}
