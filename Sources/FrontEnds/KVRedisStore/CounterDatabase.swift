internal import KVBase
internal import KVCommand
internal import KVRESP
internal import KVRedisCommands

/// Runs the commands of a keyspace with the conflict policy `counter`, at its default level.
struct CounterDatabase: Sendable {
  let database: Database

  func run(_ command: StoreCommand) async throws(StoreError) -> RESPValue {
    try StoreError.checkMergeable(count: command.keys.count, of: "keys")
    switch command.spec.kind == .data ? try database.parse(command) : nil {
    case .increment(let key, let amount)?:
      return .integer(try await database.merge(.add(delta: amount), into: key))
    case .getMany(let keys)?:
      return .array(try await database.values(of: keys).map { .bulk(ifAny: $0) })
    case .exists(let keys)?: return .count(try await database.values(of: keys).count { $0 != nil })
    case .delete(let keys)?:
      try database.require([.write], for: keys)
      return .count(
        try await database.countFound(Array(Set(keys))) { (key) throws(StoreError) in
          try await database.merge(.delete(), into: key) == 1
        })
    case let read? where !read.isWrite: return try await APCommands(database: database).run(read)
    default:
      throw database.layout.unsupported(
        command.spec, use: "INCR, INCRBY, DECR, DECRBY, GET, MGET, EXISTS, TYPE or DEL")
    }
  }
}
