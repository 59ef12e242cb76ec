package import KVBase
internal import KVClient
internal import KVClientCore
package import KVCommand
package import KVFrontEnd
package import KVLoop
internal import KVNodeContract
package import KVRESP
package import KVRedisCommands
internal import KVWire

/// Executes Redis commands on the cluster with the caller's rights. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
///
/// A connection must wait for one call before it makes the next. Failures are error replies.
package actor RedisStore {
  /// The state that the stores of a port's loops share. A client may use several connections.
  package struct Shared: Sendable {
    fileprivate let scans = RequestGate("commands on a whole database", limit: 6)
    fileprivate let cursors: ScanCursors
    fileprivate let failedPutBacks = Locked(0)

    package init(cursors: ScanCursors = ScanCursors()) { self.cursors = cursors }
  }

  package static var databases: Int { CommandTable.databases }

  private let cluster: any ClusterAccess
  private let shared: Shared
  private let keyspace: String
  package nonisolated let loop: EventLoop
  /// Keeps the calls of the client on the event loop.
  package nonisolated let executor: LoopTaskExecutor
  private var layouts = [DatabaseLayout?](repeating: nil, count: RedisStore.databases)
  private let creator: KeyspaceCreator

  /// - Parameter keyspace: The keyspace of database 0. Database N is the keyspace `keyspace-N`.
  package init(frontEnd: FrontEnd, keyspace: String, loop: EventLoop, shared: Shared) {
    let cluster = FrontEndAccess(frontEnd: frontEnd, loop: loop)
    self.init(cluster, keyspace: keyspace, loop: loop, shared: shared)
  }

  init(_ cluster: any ClusterAccess, keyspace: String, loop: EventLoop, shared: Shared = Shared()) {
    self.cluster = cluster
    self.shared = shared
    self.keyspace = keyspace
    self.loop = loop
    executor = LoopTaskExecutor(loop: loop)
    creator = KeyspaceCreator(cluster, loop: loop)
  }

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe loop.asUnownedSerialExecutor()
  }

  /// Runs one or more of the first `commands` in order, and returns a reply for each that it ran.
  /// The replies of one call total at most `RedisCallLimits.largeReplyBytes`.
  package func run(_ commands: ArraySlice<StoreCommand>, for caller: Caller) async -> [RESPValue] {
    await run(commands, for: caller, after: nil)
  }

  /// Like `run`, but it needs no task if the first request succeeds. Returns false if it has sent
  /// nothing, so that the commands need `run`. Otherwise, `done` runs later on the loop.
  package func start(
    _ commands: ArraySlice<StoreCommand>, for caller: Caller,
    _ done: @escaping @Sendable ([RESPValue]) -> Void
  ) -> Bool {
    guard let layout = cachedLayout(for: caller), layout.isExecuted else { return false }
    do {
      let database = Database(layout: layout, requests: try admit(caller))
      let request = try ExecutedCalls(database: database).firstRequest(for: commands)
      guard let (operation, options) = request else { return false }
      let mayWrite: Bool = !options.onlyReads
      try cluster.start(operation, options, as: caller.user) { outcome in
        if mayWrite, case .applied = outcome { database.recordWrite(outcome) }
        if let replies = ExecutedCalls.finalReplies(in: outcome) { return done(replies) }
        Task(executorPreference: self.executor) {
          done(await self.run(commands, for: database.requests.caller, after: (database, outcome)))
        }
      }
      return true
    } catch {
      return false
    }
  }

  private func run(
    _ commands: ArraySlice<StoreCommand>, for caller: Caller,
    after sent: (database: Database, outcome: Outcome)?
  ) async -> [RESPValue] {
    guard let first = commands.first else { return [] }
    var outcome = sent?.outcome
    do {
      let replies = try await withDatabase(of: caller, continuingIn: sent?.database) {
        database throws(StoreError) in
        guard !database.layout.isExecuted else {
          return try await ExecutedCalls(database: database).run(commands, after: outcome.take())
        }
        switch database.layout.keyspace.apSettings.conflict {
        case .counter: return [try await CounterDatabase(database: database).run(first)]
        case .set:
          return [try await SetDatabase(database: database, cursors: shared.cursors).run(first)]
        case .lastWriteWins, .siblings: break
        }
        var parsed = [try database.parse(first)]
        guard database.layout.keyspace.mode == .cp else {
          return [try await APCommands(database: database).run(parsed[0])]
        }
        for command in commands.dropFirst() {
          guard let next = try? database.parse(command) else { break }
          parsed.append(next)
        }
        return try await Pipeline(database: database).run(parsed[...])
      }
      // The outcome is also unknown if a write has reached an ap keyspace that replaced this one.
      if case .error? = replies.first, !caller.order.admitsCommand(received: caller.received) {
        layouts[caller.database] = nil
      }
      guard first.spec.removal == .pop || replies.count > 1 else { return replies }
      return await undoUnreceivedPops(commands, replies, for: caller)
    } catch {
      return [error.reply]
    }
  }

  /// Runs a blocking command once. If `isTracked`, a popped element returns unless it is confirmed.
  package func pop(_ command: StoreCommand, isTracked: Bool, for caller: Caller) async
    -> (RESPValue, Delivery?)
  {
    guard isTracked else { return (await run([command], for: caller).first ?? .null, nil) }
    do {
      return try await withDatabase(of: caller) { database throws(StoreError) in
        try database.layout.requireExecution(of: command.spec.name)
        return try await ExecutedCalls(database: database).popTracked(command)
      }
    } catch {
      return (error.reply, nil)
    }
  }

  /// The number of writes on this port that may have failed to put back popped elements.
  package nonisolated var failedPutBacks: Int { shared.failedPutBacks.withLock { $0 } }

  /// Returns the elements of a blocking pop to their key, because the client has left. The result
  /// replaces the reply, which a client that has only ended its input could still read.
  @discardableResult package func putBack(
    _ reply: RESPValue, of command: StoreCommand, isTracked: Bool = false, for caller: Caller
  ) async -> RESPValue {
    // An unconfirmed element returns by itself.
    if !isTracked { await putBack(UnreceivedPop(command, reply: reply).undo, for: caller) }
    caller.order.recordDroppedPop()
    return StoreError.clientLeft.reply
  }

  /// Returns the final replies. A client may send a pipeline and leave on purpose, so its pops are
  /// undone only if they were delayed. No later command of it may have run, or run afterwards.
  private func undoUnreceivedPops(
    _ commands: ArraySlice<StoreCommand>, _ replies: [RESPValue], for caller: Caller
  ) async -> [RESPValue] {
    guard
      caller.needsReceiver || caller.received + .milliseconds(PopClock.marginMilliseconds) < .now
    else { return replies }
    let pops = zip(commands, replies).reversed()
      .prefix { UnreceivedPop.plainCommands.contains($0.0.spec.name) }
    guard !pops.isEmpty, caller.order.hasClientLeft else { return replies }
    let undo = pops.flatMap { UnreceivedPop($0.0, reply: $0.1).undo }
    guard !undo.isEmpty else { return replies }
    // The connection cancels its own task soon after it has closed.
    await Task { await putBack(undo, for: caller) }.value
    caller.order.recordDroppedPop()
    return replies.dropLast(pops.count) + pops.map { _ in StoreError.clientLeft.reply }
  }

  func putBack(
    _ commands: [StoreCommand], for caller: Caller, within time: Duration = StoreLimits.putBackTime
  ) async {
    let end = ContinuousClock.now + time
    for command in commands {
      if await putBack(command, for: caller, until: end) { continue }
      shared.failedPutBacks.withLock { $0 += 1 }
    }
  }

  /// Only a write that has had no effect is repeated, because a second push would double a job.
  private func putBack(
    _ command: StoreCommand, for caller: Caller, until end: ContinuousClock.Instant
  ) async -> Bool {
    var caller = caller
    while .now < end, !Task.isCancelled {
      caller.received = .now
      do throws(StoreError) {
        try await withDatabase(of: caller) { database throws(StoreError) in
          try database.layout.requireExecution(of: command.spec.name)
          try await ExecutedCalls(database: database).putBack(command)
        }
        return true
      } catch {
        guard error.isRetryable else { return false }
      }
      try? await Task.sleep(for: StoreLimits.putBackPause)
    }
    return false
  }

  /// A confirmation is idempotent, so it is repeated during an outage. If it still fails, the
  /// elements are delivered again.
  package func confirm(_ deliveries: [Delivery], for caller: Caller) async {
    var caller = caller
    // The unknown outcome of a confirmation must not reject the connection's commands.
    caller.order = PipelineOrder()
    let end = ContinuousClock.now + StoreLimits.confirmationTime
    for (partition, own) in Dictionary(grouping: deliveries, by: \.partition) {
      for start in stride(from: 0, to: own.count, by: 1024) {
        let part = Array(own[start...].prefix(1024))
        repeat {
          caller.received = .now
          let requests = Requests(cluster: cluster, caller: caller)
          do throws(StoreError) {
            var layout = layouts[caller.database]
            if layout == nil {
              let map = try await requests.fetchMap()
              layout = DatabaseLayout(name: name(of: caller.database), in: map)
            }
            guard let layout else { return }
            let database = Database(layout: layout, requests: requests)
            try await ExecutedCalls(database: database).confirm(part, in: partition)
            break
          } catch {
            guard error.cause == .unavailable || error.cause == .unknownOutcome else { break }
          }
          try? await Task.sleep(for: StoreLimits.putBackPause)
        } while ContinuousClock.now < end
      }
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
    _ commands: [StoreCommand], watching watched: WatchedKeys, for caller: Caller
  ) async -> RESPValue {
    guard !watched.hasFailed else {
      return .error("EXECABORT Transaction discarded because WATCH failed.")
    }
    do {
      _ = try admit(caller)
      guard !commands.isEmpty || !watched.keys.isEmpty else { return .array([]) }
      try watched.requireDatabase(caller.database)
      let replies = try await withDatabase(of: caller) { database throws(StoreError) in
        guard !database.layout.isExecuted else {
          return try await ExecutedCalls(database: database).exec(commands, watching: watched)
        }
        return try await OptimisticTransaction.exec(commands, watching: watched, in: database)
      }
      return replies.map(RESPValue.array) ?? .nullArray
    } catch {
      return error.reply
    }
  }

  package func run(_ wait: ReplicaWait, for caller: Caller) async -> RESPValue {
    do {
      return await wait.run(try admit(caller), keyspace: name(of: caller.database))
    } catch {
      return error.reply
    }
  }

  // MARK: Whole databases

  /// Runs SCAN, KEYS, DBSIZE, RANDOMKEY, FLUSHDB or FLUSHALL. `arguments` starts with the name.
  package func runOnKeyspace(_ arguments: [Bytes], for caller: Caller) async -> RESPValue {
    let command: DatabaseCommand
    do {
      command = try DatabaseCommand(CommandTable.resolve(arguments).name, arguments: arguments)
    } catch {
      return error.reply
    }
    do {
      try await awaitTurnToScan(for: caller)
      defer { shared.scans.leave(for: UserID(name: caller.user.name)) }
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
    do { try await shared.scans.enter(for: UserID(name: caller.user.name), within: timeout) } catch
    {
      throw StoreError(withoutEffect: error)
    }
  }

  private func run(_ command: DatabaseCommand, in database: Database)
    async throws(StoreError) -> RESPValue
  {
    let scanner = KeyScanner(database: database)
    switch command {
    case .scan(let cursor, let pattern, let count, let type):
      return try await scanner.reply(
        toCursor: cursor, in: shared.cursors, matching: pattern, count: count, type: type)
    case .keys(let pattern):
      return .array(try await scanner.keys(matching: pattern).map(RESPValue.bulk))
    case .size: return .count(try await scanner.size())
    case .randomKey: return try await scanner.randomKey().map(RESPValue.bulk) ?? .null
    case .flush, .flushAll:
      try await Flush(database: database).run()
      return .ok
    }
  }

  /// Creates no keyspace.
  private func flushAll(for caller: Caller) async throws(StoreError) -> RESPValue {
    let databases = try await existingDatabases(for: caller).map(\.database)
    for database in databases { try database.layout.requireSingleValues() }
    for (position, database) in databases.enumerated() {
      do {
        try await Flush(database: position == 0 ? database : database.renewed).run()
      } catch {
        throw position == 0 ? error : error.afterPartialFlush(in: database)
      }
    }
    return .ok
  }

  /// The sizes of the databases that the caller may read, as far as they are known in time.
  package func sizes(for caller: Caller) async -> [(number: Int, size: DatabaseSize)] {
    var sizes: [(number: Int, size: DatabaseSize)] = []
    for (number, database) in (try? await existingDatabases(for: caller)) ?? [] {
      guard database.layout.isExecuted,
        caller.user.prefixes(.read, inKeyspaceNamed: database.layout.keyspace.name).contains(
          Bytes()),
        let size = try? await ExecutedCalls(database: database).size()
      else { continue }
      sizes.append((number, size))
    }
    return sizes
  }

  private func existingDatabases(for caller: Caller) async throws(StoreError)
    -> [(number: Int, database: Database)]
  {
    let requests = try admit(caller)
    let map = try await requests.fetchMap()
    return (0..<Self.databases).compactMap { number in
      // The map can come from a node that lags behind the one that supplied the cached layout.
      let cached = layouts[number].flatMap { $0.keyspace.id >= map.nextKeyspace ? $0 : nil }
      return (cached ?? DatabaseLayout(name: name(of: number), in: map)).map {
        (number, Database(layout: $0, requests: requests))
      }
    }
  }

  // MARK: Channels

  /// The prefixes of the channels to which the caller may subscribe.
  package func readablePrefixes(for caller: Caller) async throws(CommandError) -> [Bytes] {
    do {
      return try await withDatabase(of: caller) { database throws(StoreError) in
        try database.layout.requireExecution(of: "subscribe")
        return caller.user.prefixes(.read, inKeyspaceNamed: database.layout.keyspace.name)
      }
    } catch {
      throw CommandError(error.message)
    }
  }

  /// A log index for each partition of these channels, which no acknowledged message follows.
  /// The partitions in `known` are not read again.
  package func positions(
    of channels: [Bytes], arePrefixes: Bool, known: [PartitionID: LogIndex], for caller: Caller
  ) async throws(CommandError) -> [PartitionID: LogIndex] {
    do {
      return try await withDatabase(of: caller) { database throws(StoreError) in
        try await ChannelPositions(database: database)
          .read(channels, arePrefixes: arePrefixes, known: known)
      }
    } catch {
      throw CommandError(error.message)
    }
  }

  /// Like the other `positions`, in a database that the caller has not selected. It creates no
  /// keyspace, and adds nothing if that one has been dropped.
  package func positions(
    of channels: [Bytes], arePrefixes: Bool, in other: (number: Int, keyspace: KeyspaceID),
    known: [PartitionID: LogIndex], for caller: Caller
  ) async throws(CommandError) -> [PartitionID: LogIndex] {
    do throws(StoreError) {
      let requests = try admit(caller)
      if layouts[other.number]?.keyspace.id != other.keyspace {
        let map = try await requests.fetchMap()
        layouts[other.number] = DatabaseLayout(name: name(of: other.number), in: map)
      }
      guard let layout = layouts[other.number] else { return known }
      return try await ChannelPositions(database: Database(layout: layout, requests: requests))
        .read(channels, arePrefixes: arePrefixes, known: known)
    } catch {
      guard error.cause == .dropped else { throw CommandError(error.message) }
      return known
    }
  }

  /// The databases in which a client can publish.
  package nonisolated func databasesWithChannels(among keyspaces: [KeyspaceDescriptor])
    -> [(number: Int, keyspace: KeyspaceID)]
  {
    keyspaces.filter { $0.mode == .cp && !$0.hasHistory && $0.name.hasPrefix(keyspace) }
      .compactMap { found in
        (0..<Self.databases).first { name(of: $0) == found.name }.map { ($0, found.id) }
      }
  }

  // MARK: Keyspaces

  /// Whether two keyspaces can be databases of one port. A node that runs a script may have no
  /// port, and therefore not know the name of database 0.
  package static func areDatabasesOfOnePort(_ first: String, _ second: String) -> Bool {
    func candidates(_ name: String) -> [Substring] {
      guard let dash = name.lastIndex(of: "-"), let number = Int(name[dash...].dropFirst()),
        (1..<databases).contains(number)
      else { return [name[...]] }
      return [name[...], name[..<dash]]
    }
    return first == second || candidates(first).contains(where: candidates(second).contains)
  }

  package nonisolated func name(of database: Int) -> String {
    database == 0 ? keyspace : "\(keyspace)-\(database)"
  }

  private func admit(_ caller: Caller) throws(StoreError) -> Requests {
    guard caller.order.admitsCommand(received: caller.received) else { throw .afterUnknownOutcome }
    try caller.reserveMemory(0)
    return Requests(cluster: cluster, caller: caller)
  }

  private func cachedLayout(for caller: Caller) -> DatabaseLayout? {
    layouts[caller.database]?.hasExpired == false ? layouts[caller.database] : nil
  }

  /// An operator can drop or replace a keyspace at any time. If `body` had no effect because of the
  /// cached layout, it runs again with the current one.
  ///
  /// - Parameter used: The database of a request that has been sent. That request may have taken
  ///   effect, so `body` must get its layout, whatever the cache has by now.
  private func withDatabase<Result>(
    of caller: Caller, continuingIn used: Database? = nil,
    _ body: (Database) async throws(StoreError) -> Result
  ) async throws(StoreError) -> Result {
    let requests = if let used { used.requests } else { try admit(caller) }
    if let cached = used?.layout ?? cachedLayout(for: caller) {
      do {
        try cached.requireSingleValues()
        return try await body(Database(layout: cached, requests: requests))
      } catch {
        guard error.cause == .keyspace || error.cause == .dropped else { throw error }
      }
    }
    while true {
      let layout = try await creator.findOrCreate(name(of: caller.database), requests)
      layouts[caller.database] = layout
      try layout.requireSingleValues()
      do {
        return try await body(Database(layout: layout, requests: requests))
      } catch {
        guard error.cause == .dropped else { throw error }
      }
      // The map came from a node that lags. After the deadline or a cancellation, the lookup fails.
      try? await Task.sleep(for: .milliseconds(10))
    }
  }
}
