package import KVBase
internal import KVClient
internal import KVCommand
package import KVFrontEnd
package import KVLoop
package import KVRESP
package import KVRedisCommands

/// Executes Redis commands on the cluster with the caller's rights. See docs/internals/redis.md.
///
/// A connection must wait for one call before it makes the next. Failures are error replies.
package actor RedisStore {
  package static var databases: Int { CommandTable.databases }

  private let cluster: any ClusterAccess
  private let scans = RequestGate("commands on a whole database", limit: 6)
  private let keyspace: String
  package nonisolated let loop: EventLoop
  private var layouts = [DatabaseLayout?](repeating: nil, count: RedisStore.databases)
  /// The keyspaces that are being created, by user, because the rights of a user can be involved.
  private var creations: [[String]: Creation] = [:]
  private var cursors = ScanCursors()

  private final class Creation { var error: KVError? }

  /// - Parameter keyspace: The keyspace of database 0. Database N is the keyspace `keyspace-N`.
  package init(frontEnd: FrontEnd, keyspace: String, loop: EventLoop) {
    let cluster = FrontEndAccess(frontEnd: frontEnd, loop: loop)
    self.init(cluster, keyspace: keyspace, loop: loop)
  }

  init(_ cluster: any ClusterAccess, keyspace: String, loop: EventLoop) {
    self.cluster = cluster
    self.keyspace = keyspace
    self.loop = loop
  }

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe loop.asUnownedSerialExecutor()
  }

  /// Runs one or more of the first `commands` in order, and returns a reply for each that it ran.
  /// The values in the replies of one call total at most 8 MiB.
  package func run(_ commands: ArraySlice<DataCommand>, for caller: Caller) async -> [RESPValue] {
    guard let first = commands.first else { return [] }
    do {
      let replies = try await withDatabase(of: caller) { database throws(StoreError) in
        database.layout.keyspace.mode == .cp
          ? try await Pipeline(database: database).run(commands)
          : [try await APCommands(database: database).run(first)]
      }
      // The outcome is also unknown if a write has reached an ap keyspace that replaced this one.
      if case .error? = replies.first, !caller.order.admitsCommand(received: caller.received) {
        layouts[caller.database] = nil
      }
      return replies
    } catch {
      return [error.reply]
    }
  }

  /// Adds `keys` to the connection's watched keys, and returns the reply to WATCH.
  package func watch(
    _ keys: [Bytes], in watched: inout WatchedKeys, for caller: Caller
  ) async -> RESPValue {
    do {
      watched = try await withDatabase(of: caller) { [watched] database throws(StoreError) in
        try await watched.adding(keys, in: database)
      }
      return .ok
    } catch {
      watched.hasFailed = true
      return error.reply
    }
  }

  /// Runs the commands atomically, and returns the reply to EXEC: an array with a reply for each
  /// command, `nullArray` if a watched key has changed, or an error.
  package func exec(
    _ commands: [DataCommand], watching watched: WatchedKeys, for caller: Caller
  ) async -> RESPValue {
    guard !watched.hasFailed else {
      return .error("EXECABORT Transaction discarded because WATCH failed.")
    }
    do {
      _ = try admit(caller)
      guard !commands.isEmpty || !watched.keys.isEmpty else { return .array([]) }
      try watched.requireDatabase(caller.database)
      let replies = try await withDatabase(of: caller) { database throws(StoreError) in
        guard database.layout.keyspace.mode == .cp else {
          throw database.layout.needsConsensus("MULTI")
        }
        return try await OptimisticTransaction(commands, watching: watched, in: database).run()
      }
      return replies.map(RESPValue.array) ?? .nullArray
    } catch {
      return error.reply
    }
  }

  // MARK: Whole databases

  /// Runs SCAN, KEYS, DBSIZE, RANDOMKEY, FLUSHDB or FLUSHALL. They are not atomic, so they must be
  /// refused inside MULTI. `arguments` starts with the name.
  package func runOnKeyspace(_ arguments: [Bytes], for caller: Caller) async -> RESPValue {
    let command: DatabaseCommand
    do {
      command = try DatabaseCommand(CommandTable.resolve(arguments), arguments: arguments)
    } catch {
      return error.reply
    }
    do {
      try await awaitTurnToScan(for: caller)
      defer { scans.leave() }
      if case .flushAll = command { return try await flushAll(for: caller) }
      return try await withDatabase(of: caller) { database throws(StoreError) in
        try await run(command, in: database)
      }
    } catch {
      return error.reply
    }
  }

  private func awaitTurnToScan(for caller: Caller) async throws(StoreError) {
    let timeout = try admit(caller).remainingTime
    do { try await scans.enter(within: timeout) } catch { throw StoreError(withoutEffect: error) }
  }

  private func run(_ command: DatabaseCommand, in database: Database)
    async throws(StoreError) -> RESPValue
  {
    let scanner = KeyScanner(database: database)
    switch command {
    case .scan(let cursor, let pattern, let count, let matchesStrings):
      let (user, id) = (database.requests.caller.user.name, database.layout.keyspace.id)
      guard let start = cursor == 0 ? Bytes() : cursors.use(cursor, user: user, keyspace: id) else {
        return CommandError.invalidCursor.reply
      }
      var page = try await scanner.scan(from: start, matching: pattern, count: count)
      if !matchesStrings { page = ([], nil) }
      let next = page.next.map {
        cursors.add(.init(user: user, keyspace: id, next: $0), after: cursor)
      }
      return .array([.bulk(Bytes(String(next ?? 0))), .array(page.keys.map(RESPValue.bulk))])
    case .keys(let pattern):
      return .array(try await scanner.keys(matching: pattern).map(RESPValue.bulk))
    case .size: return .integer(Int64(try await scanner.count()))
    case .randomKey: return try await scanner.randomKey().map(RESPValue.bulk) ?? .null
    case .flush, .flushAll:
      try await Flush(database: database).run()
      return .ok
    }
  }

  /// Creates no keyspace.
  private func flushAll(for caller: Caller) async throws(StoreError) -> RESPValue {
    let requests = try admit(caller)
    let map = try await requests.fetchMap()
    var databases: [Database] = []
    for number in 0..<Self.databases {
      // The map can come from a node that lags behind the one that supplied the cached layout.
      let cached = layouts[number].flatMap { $0.keyspace.id >= map.nextKeyspace ? $0 : nil }
      guard let layout = cached ?? DatabaseLayout(name: name(of: number), in: map) else { continue }
      try layout.requireSingleValues()
      databases.append(Database(layout: layout, requests: requests))
    }
    for (position, database) in databases.enumerated() {
      do {
        try await Flush(database: database).run()
      } catch {
        throw position == 0 ? error : error.afterPartialFlush(in: database)
      }
    }
    return .ok
  }

  // MARK: Keyspaces

  private func name(of database: Int) -> String {
    database == 0 ? keyspace : "\(keyspace)-\(database)"
  }

  private func admit(_ caller: Caller) throws(StoreError) -> Requests {
    guard caller.order.admitsCommand(received: caller.received) else { throw .afterUnknownOutcome }
    try caller.hold(0)
    return Requests(cluster: cluster, caller: caller)
  }

  /// An operator can drop or replace a keyspace at any time. If `body` had no effect because of the
  /// cached layout, it runs once more with the current one.
  private func withDatabase<Result>(
    of caller: Caller, _ body: (Database) async throws(StoreError) -> Result
  ) async throws(StoreError) -> Result {
    let requests = try admit(caller)
    if let cached = layouts[caller.database] {
      do {
        try cached.requireSingleValues()
        return try await body(Database(layout: cached, requests: requests))
      } catch {
        guard error.cause == .keyspace else { throw error }
      }
    }
    let layout = try await findOrCreateKeyspace(requests)
    layouts[caller.database] = layout
    try layout.requireSingleValues()
    return try await body(Database(layout: layout, requests: requests))
  }

  /// The creation has its own task, because it can take longer than the caller may wait.
  private func findOrCreateKeyspace(_ requests: Requests) async throws(StoreError) -> DatabaseLayout
  {
    let name = name(of: requests.caller.database)
    var creation: Creation?
    while true {
      if let layout = DatabaseLayout(name: name, in: try await requests.fetchMap()) {
        return layout
      }
      if var error = creation?.error {
        error.message = "cannot create the keyspace '\(name)': \(error.message)"
        if error.kind == .permissionDenied {
          error.message =
            "the keyspace '\(name)' does not exist, and only an admin can create it with"
            + " 'kvctl keyspace create \(name) --pinned'"
        }
        throw StoreError(withoutEffect: error)
      }
      creation = creation ?? startCreation(of: name, for: requests.caller.user)
      // If the task is cancelled, the next request fails.
      try? await Task.sleep(for: .milliseconds(10))
    }
  }

  private func startCreation(of name: String, for user: FrontEndUser) -> Creation {
    if let running = creations[[name, user.name]] { return running }
    let creation = Creation()
    creations[[name, user.name]] = creation
    Task {
      do throws(KVError) {
        try await cluster.createPinnedKeyspace(name, for: user)
      } catch {
        creation.error = error
      }
      creations[[name, user.name]] = nil
    }
    return creation
  }
}
