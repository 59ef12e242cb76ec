internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// Answers `INFO` and `CONFIG GET` with the fields that client libraries and tools read.
struct ServerInfo {
  static var name: String { "kvstore" }
  /// Clients choose their commands by this version. Valkey reports the same one.
  static var redisVersion: String { "7.2.4" }

  let table: SessionTable

  func info(_ requested: ArraySlice<Bytes>, for user: FrontEndUser) -> RESPValue {
    let uptime = (SystemClock.instant() - table.started).milliseconds / 1000
    let connections = user.mayMonitor ? ["connected_clients:\(table.sessions.count)"] : []
    let server = [
      "redis_version:\(Self.redisVersion)", "server_name:\(Self.name)", "redis_mode:standalone",
      "tcp_port:\(table.port)", "uptime_in_seconds:\(uptime)",
    ]
    let sections: [(title: String, fields: [String])] = [
      ("Server", server),
      ("Clients", connections + ["maxclients:\(table.limits.connections)"]),
      ("Memory", ["maxmemory:0", "maxmemory_policy:noeviction"]),
      ("Persistence", ["loading:0", "aof_enabled:1"]),
      ("Replication", ["role:master", "connected_slaves:0"]),
      ("Cluster", ["cluster_enabled:0"]),
    ]
    let names = Set(requested.map(\.keyword))
    let showsAll = names.isEmpty || !names.isDisjoint(with: ["all", "default", "everything"])
    let texts = sections.filter { showsAll || names.contains($0.title.lowercased()) }.map {
      (["# \($0.title)"] + $0.fields + [""]).joined(separator: "\r\n")
    }
    return .verbatim(texts.joined(separator: "\r\n"))
  }

  func config(_ command: Subcommand) throws(CommandError) -> RESPValue {
    guard command.name == "get" else { return try command.help(["GET"]) }
    try command.require(1...RedisLimits.queriedNames)
    let patterns = command.operands.filter { $0.count <= Bytes.excerptBytes }
      .map { GlobPattern(Bytes($0.excerpt().lowercased())) }
    let settings: KeyValuePairs = [
      "appendfsync": "always", "appendonly": "yes", "cluster-enabled": "no",
      "databases": "\(RedisStore.databases)", "maxclients": "\(table.limits.connections)",
      "maxmemory": "0", "maxmemory-policy": "noeviction", "notify-keyspace-events": "",
      "port": "\(table.port)", "proto-max-bulk-len": "\(Limits.valueBytes)", "save": "",
      "timeout": "0",
    ]
    let matching = settings.filter { name, _ in patterns.contains { $0.matches(Bytes(name)) } }
    return .map(matching.map { (.text($0.key), .text($0.value)) })
  }
}
