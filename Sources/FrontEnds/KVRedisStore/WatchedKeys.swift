internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVRedisCommands
internal import KVWire

/// The keys that a connection watches. UNWATCH, DISCARD and EXEC replace it by an empty value.
package struct WatchedKeys: Sendable {
  private struct Entry {
    let key: Bytes
    /// 0 if the key was absent.
    let version: LogIndex
    /// The log index at which the key was read.
    let index: LogIndex
  }

  private var entries: [Entry] = []
  private var place: (database: Int, keyspace: KeyspaceID)?
  /// A client may have pipelined EXEC after a WATCH that failed. It must not run unguarded.
  var hasFailed = false

  package init() {}

  var keys: [Bytes] { entries.map(\.key) }

  /// Returns a copy that also watches `added`. A key that is already watched keeps its version.
  func adding(_ added: [Bytes], in database: Database) async throws(StoreError) -> WatchedKeys {
    guard database.layout.keyspace.mode == .cp else {
      throw database.layout.needsConsensus("WATCH")
    }
    try requireDatabase(database.requests.caller.database)
    guard added.allSatisfy({ (1...Limits.keyBytes).contains($0.count) }) else {
      throw StoreError(errorReply: CommandError.keySize.message)
    }
    var all = KeyList()
    for key in keys + added { all.add(key) }
    let limit = database.layout.isExecuted ? StoreLimits.readKeys : StoreLimits.writtenKeys
    guard all.keys.count <= limit else { throw .tooManyKeys(all.keys.count, limit: limit) }
    try database.layout.requireOnePartition(all.keys)
    // A key can be a slice of a much larger receive buffer.
    let new = all.keys.dropFirst(entries.count).map { $0.detached() }
    guard !new.isEmpty else { return self }
    let snapshot = try await Snapshot.read(new, Snapshot.Needs([]), from: database)
    var result = self
    result.place = place ?? (database.requests.caller.database, database.layout.keyspace.id)
    result.entries += new.map {
      Entry(key: $0, version: snapshot.version(of: $0), index: snapshot.receipt.index)
    }
    return result
  }

  func requireDatabase(_ number: Int) throws(StoreError) {
    guard let place, place.database != number else { return }
    throw StoreError(
      .refused, .generic,
      "a transaction cannot span databases: the watched keys are in database \(place.database)")
  }

  /// Returns the versions that the leader must compare, or `nil` if a key has already changed.
  func versionsIfPossiblyUnchanged(in database: Database) async throws(StoreError)
    -> [RedisCall.Watch]?
  {
    if let place, place.keyspace != database.layout.keyspace.id {
      return nil
    }
    if entries.contains(where: { $0.version == .zero }) {
      let snapshot = try await Snapshot.read(keys, Snapshot.Needs([]), from: database)
      guard try await areUnchanged(at: snapshot, in: database) else { return nil }
    }
    return entries.map { RedisCall.Watch($0.key, version: $0.version) }
  }

  /// Whether no key has changed between its WATCH and `snapshot`, which contains all keys.
  func areUnchanged(at snapshot: Snapshot, in database: Database) async throws(StoreError) -> Bool {
    guard let place else { return true }
    guard place.keyspace == database.layout.keyspace.id,
      entries.allSatisfy({ snapshot.version(of: $0.key) == $0.version })
    else { return false }
    for entry in entries where entry.version == .zero {
      guard try await Self.stayedAbsent(entry, until: snapshot.receipt, database) else {
        return false
      }
    }
    return true
  }

  /// An absent key has no version, so only the watch feed shows whether it existed in between.
  /// The node that served the read has applied all entries up to it. Returns false if in doubt.
  private static func stayedAbsent(_ entry: Entry, until read: Receipt, _ database: Database)
    async throws(StoreError) -> Bool
  {
    guard let partition = read.group.partition else { return false }
    var cursor = entry.index
    while cursor < read.index {
      let poll = WatchRequest(
        keyspace: database.layout.keyspace.id, range: KeyRange(key: entry.key),
        cursors: [.init(partition, after: cursor)], waitMilliseconds: 0)
      let outcome = try await database.read(.watch(read.node, poll))
      guard case .watch(let parts) = outcome else {
        let error = StoreError(withoutEffect: outcome)
        guard error.cause == .unavailable else { throw error }
        return false
      }
      guard let part = parts.first, part.status == .ok, part.changes.isEmpty, part.through > cursor
      else { return false }
      cursor = part.through
    }
    return true
  }
}
