internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVLeaderless
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Runs the commands of a keyspace with the conflict policy `set`, at its default level.
struct SetDatabase: Sendable {
  let database: Database
  let cursors: ScanCursors

  func run(_ command: StoreCommand) async throws(StoreError) -> RESPValue {
    let arguments: [Bytes] = command.arguments
    switch command.spec.name {
    case "sadd", "srem":
      let isAddition: Bool = command.spec.name == "sadd"
      let rows: Set<Bytes> = Set(try self.rows(arguments))
      try database.require([.read, .write], for: [arguments[1]])
      let found: Int = try await database.countFound(Array(rows)) { (row) throws(StoreError) in
        try await database.merge(isAddition ? .put(value: Bytes()) : .delete(), into: row) == 1
      }
      return .count(isAddition ? rows.count - found : found)
    case "sismember", "smismember":
      let flags: [RESPValue] = try await database.values(of: try rows(arguments))
        .map { .flag($0 != nil) }
      return command.spec.name == "sismember" ? flags[0] : .array(flags)
    case "smembers":
      return .set(try await scanner(arguments[1]).keys(matching: nil).map(RESPValue.bulk))
    case "scard": return .count(try await scanner(arguments[1]).size())
    case "sscan": return try await scan(arguments)
    case "type": return .simple(try await countExisting(command.keys) > 0 ? "set" : "none")
    case "exists", "touch": return .count(try await countExisting(command.keys))
    case "del", "unlink": return .count(try await delete(command.keys))
    default:
      throw database.layout.unsupported(
        command.spec,
        use: "SADD, SREM, SISMEMBER, SMISMEMBER, SMEMBERS, SCARD, SSCAN, EXISTS, TYPE or DEL")
    }
  }

  private func check(_ set: Bytes, members: [Bytes] = []) throws(StoreError) {
    let longest: Int = members.map(\.count).max() ?? 0
    guard let problem: String = SetRow.problem(withSet: set, memberBytes: longest) else { return }
    throw StoreError(.keyspace, .generic, problem)
  }

  /// The rows of the members that follow the command's key.
  private func rows(_ arguments: [Bytes]) throws(StoreError) -> [Bytes] {
    let members: [Bytes] = Array(arguments[2...])
    try StoreError.checkMergeable(count: members.count, of: "members")
    try check(arguments[1], members: members)
    return members.map { SetRow.key(of: $0, in: arguments[1]) }
  }

  private func scanner(_ set: Bytes) throws(StoreError) -> KeyScanner {
    try check(set)
    return KeyScanner(database: database, set: set)
  }

  /// SSCAN has the arguments of SCAN after its key, except for `TYPE`.
  private func scan(_ arguments: [Bytes]) async throws(StoreError) -> RESPValue {
    let parsed: DatabaseCommand
    do {
      parsed = try DatabaseCommand("scan", arguments: Array(arguments[1...]))
    } catch {
      return error.reply
    }
    guard case .scan(let cursor, let pattern, let count, nil) = parsed else {
      return CommandError.syntax.reply
    }
    return try await scanner(arguments[1])
      .reply(toCursor: cursor, in: cursors, matching: pattern, count: count, type: nil)
  }

  private func countExisting(_ sets: [Bytes]) async throws(StoreError) -> Int {
    try StoreError.checkMergeable(count: sets.count, of: "keys")
    let (found, errors) = await ConcurrentCalls.run(sets) { (set) throws(StoreError) -> Bool in
      try await !scanner(set).scan(from: Bytes(), matching: nil, count: 1).keys.isEmpty
    }
    if let error: StoreError = errors.first { throw error }
    return found.count { $0 }
  }

  private func delete(_ sets: [Bytes]) async throws(StoreError) -> Int {
    try StoreError.checkMergeable(count: sets.count, of: "keys")
    for set in sets { try check(set) }
    let prefixes: Set<Bytes> = Set(sets.map(SetRow.prefix(of:)))
    try database.require([.read, .write], for: sets)
    var deleted: Int = 0
    // Each deletion has many writes in flight, so the sets take turns.
    for prefix in prefixes {
      let flush = Flush(database: deleted > 0 ? database.renewed : database)
      do {
        if try await flush.deleteKeys(withPrefix: prefix, hasStarted: false) { deleted += 1 }
      } catch {
        throw deleted > 0 ? error.afterPartialFlush(in: database) : error
      }
    }
    return deleted
  }
}
