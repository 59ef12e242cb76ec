package import KVBase
internal import KVCommand

/// The positions of the cluster's SCANs. Clients need an integer as a cursor, but a position is a
/// key. Each node sends its new cursors to the others. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
///
/// A cursor consists of 10 random bits and a fingerprint of its position. It is below 2^53, because
/// JavaScript clients convert it to a floating-point number.
package final class ScanCursors: Sendable {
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

  private struct Table {
    var recent: [UInt64: Entry] = [:]
    var older: [UInt64: Entry] = [:]

    subscript(cursor: UInt64) -> Entry? { recent[cursor] ?? older[cursor] }

    /// The predecessor stays, so that a client can repeat a call whose reply it has lost. The one
    /// before it is removed, so that a long scan does not evict the cursors of others.
    mutating func insert(_ entry: Entry, as cursor: UInt64) {
      if let used = self[entry.predecessor], used.position.user == entry.position.user {
        recent[used.predecessor] = nil
        older[used.predecessor] = nil
      }
      if recent.count >= StoreLimits.cursors { older = exchange(&recent, with: [:]) }
      recent[cursor] = entry
    }
  }

  private static var fingerprintBits: UInt64 { 43 }
  private static var randomParts: Range<UInt64> { 1..<1024 }

  private let table = Locked(Table())
  private let peers = Locked<[NodeID]?>(nil)
  private let send: @Sendable (Bytes, NodeID) -> Void

  package init(send: @escaping @Sendable (Bytes, NodeID) -> Void = { _, _ in }) { self.send = send }

  package func setPeers(_ nodes: [NodeID]) { peers.withLock { $0 = nodes } }

  /// False until the node has learned its peers.
  var areShared: Bool { peers.withLock { $0 != nil } }

  static func isWellFormed(_ cursor: UInt64) -> Bool {
    randomParts.contains(cursor >> fingerprintBits)
  }

  static func isCursor(_ cursor: UInt64, of next: Bytes, in keyspace: KeyspaceID) -> Bool {
    cursor % (1 << fingerprintBits) == fingerprint(of: next, in: keyspace)
  }

  private static func fingerprint(of next: Bytes, in keyspace: KeyspaceID) -> UInt64 {
    (XXH3.hash(next) ^ UInt64(keyspace.rawValue)) % (1 << fingerprintBits)
  }

  func add(_ position: Position, after predecessor: UInt64) -> UInt64 {
    let entry = Entry(position: position, predecessor: predecessor)
    let fingerprint = Self.fingerprint(of: position.next, in: position.keyspace)
    let cursor = table.withLock { table in
      // If two scans shared a cursor, the faster one would remove it.
      var cursor: UInt64 = 0
      for _ in 0..<8 where cursor == 0 || table[cursor] != nil {
        cursor = UInt64.random(in: Self.randomParts) << Self.fingerprintBits | fingerprint
      }
      table.insert(entry, as: cursor)
      return cursor
    }
    broadcast(Self.encode(cursor, entry))
    return cursor
  }

  /// Asks the other nodes for a cursor that this one has not received, or has lost in a restart.
  func position(of cursor: UInt64, user: String, keyspace: KeyspaceID) async -> Bytes? {
    var position: Position? { table.withLock { $0[cursor]?.position } }
    if position == nil, broadcast(Self.encode(cursor, nil)) {
      let end = ContinuousClock.now + StoreLimits.cursorWait
      while position == nil, .now < end, !Task.isCancelled {
        try? await Task.sleep(for: .milliseconds(1))
      }
    }
    guard let found = position, found.user == user, found.keyspace == keyspace else { return nil }
    return found.next
  }

  /// Returns whether any node is connected.
  @discardableResult private func broadcast(_ payload: Bytes) -> Bool {
    let nodes = peers.withLock { $0 } ?? []
    for node in nodes { send(payload, node) }
    return !nodes.isEmpty
  }

  /// Encoding: u64 cursor, which alone is a query. An announcement continues with u64 predecessor,
  /// u32 keyspace, and the user and the key (each a u16 length and bytes).
  private static func encode(_ cursor: UInt64, _ entry: Entry?) -> Bytes {
    var writer = ByteWriter()
    writer.append(cursor)
    guard let entry else { return writer.take() }
    writer.append(entry.predecessor)
    writer.append(entry.position.keyspace.rawValue)
    writer.append(short: entry.position.user)
    writer.append(short: entry.position.next)
    return writer.take()
  }

  package func receive(_ payload: Bytes, from node: NodeID) throws(WireError) {
    var reader = ByteReader(payload)
    let cursor = try reader.read(UInt64.self)
    guard !reader.isAtEnd else {
      if let entry = table.withLock({ $0[cursor] }) { send(Self.encode(cursor, entry), node) }
      return
    }
    let predecessor = try reader.read(UInt64.self)
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    let user = try reader.readText(limit: AccessLimits.nameBytes, what: "user")
    let next = try reader.readShort(limit: Limits.keyBytes, what: "key")
    try reader.finish()
    let position = Position(user: user, keyspace: keyspace, next: next)
    table.withLock { $0.insert(Entry(position: position, predecessor: predecessor), as: cursor) }
  }
}
