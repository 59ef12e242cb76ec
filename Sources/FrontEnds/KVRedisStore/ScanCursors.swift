internal import KVBase

/// The positions of the SCANs on this node. Clients need an integer as a cursor, but a position is
/// a key.
struct ScanCursors {
  struct Position {
    let user: String
    let keyspace: KeyspaceID
    /// The first key that the scan has not examined.
    let next: Bytes
  }

  private struct Entry {
    let position: Position
    /// The cursor of the call that returned this one.
    let predecessor: UInt64
  }

  private var recent: [UInt64: Entry] = [:]
  private var older: [UInt64: Entry] = [:]

  /// The cursor remains valid, so that a client can repeat a call whose reply it has lost. Its
  /// predecessor is removed, so that one long scan does not evict the cursors of others.
  mutating func use(_ cursor: UInt64, user: String, keyspace: KeyspaceID) -> Bytes? {
    guard let entry = recent[cursor] ?? older[cursor], entry.position.user == user,
      entry.position.keyspace == keyspace
    else { return nil }
    recent[entry.predecessor] = nil
    older[entry.predecessor] = nil
    return entry.position.next
  }

  /// Cursors are random, so that another node or a restarted one does not take them for its own.
  /// They are below 2^53, because JavaScript clients convert them to floating-point numbers.
  mutating func add(_ position: Position, after predecessor: UInt64) -> UInt64 {
    if recent.count >= StoreLimits.cursors {
      older = recent
      recent = [:]
    }
    var cursor: UInt64
    repeat { cursor = .random(in: 1..<1 << 53) } while recent[cursor] != nil || older[cursor] != nil
    recent[cursor] = Entry(position: position, predecessor: predecessor)
    return cursor
  }
}
