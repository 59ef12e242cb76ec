package import KVBase

/// The commands of Valkey 9.
package enum CommandTable {
  /// `SELECT` and `COPY` accept the databases from 0 to one less than this.
  package static var databases: Int { 16 }

  /// Finds the command of a request, whose first argument is the name, and checks its arity.
  ///
  /// Inside `MULTI`, an error from this function aborts the transaction. An error from parsing the
  /// arguments only becomes that command's reply.
  package static func resolve(_ arguments: [Bytes]) throws(CommandError) -> CommandSpec {
    guard let name = arguments.first else { throw .syntax }
    guard let spec = spec(named: name) else {
      guard let reason = reasons[name.keyword] else { throw unknown(arguments) }
      throw CommandError("ERR unsupported command '\(name.keyword)': \(reason)")
    }
    guard spec.arity < 0 ? arguments.count >= -spec.arity : arguments.count == spec.arity else {
      throw .arity(spec.name)
    }
    try spec.checkSubcommand?(arguments)
    return spec
  }

  /// The supported command with this name, in any case.
  package static func spec(named name: Bytes) -> CommandSpec? { specs[name.keyword] }

  /// The `TYPE` that a command's key must have, or `nil` if the command accepts any.
  package static func requiredType(of spec: CommandSpec) -> String? {
    let stringCommands: [String] = [
      "append", "decr", "decrby", "delifeq", "get", "getdel", "getex", "getrange", "getset", "incr",
      "incrby", "incrbyfloat", "setrange", "strlen", "substr",
    ]
    if stringCommands.contains(spec.name) { return "string" }
    let groups: [(type: String, specs: [CommandSpec])] = [
      ("string", BitCommands.specs), ("string", HyperLogLogCommands.specs),
      ("hash", HashCommands.specs), ("list", ListCommands.specs), ("set", SetCommands.specs),
      ("zset", SortedSetCommands.specs), ("stream", StreamCommands.specs),
      ("stream", GroupCommands.specs), ("stream", PendingCommands.specs),
    ]
    return groups.first { $0.specs.contains { $0.name == spec.name } }?.type
  }

  private static func unknown(_ arguments: [Bytes]) -> CommandError {
    var listed = ""
    for argument in arguments.dropFirst() {
      let room = Bytes.excerptBytes - listed.utf8.count
      guard room > 0 else { break }
      listed += "'\(argument.excerpt(limit: room))' "
    }
    return CommandError(
      "ERR unknown command '\(arguments[0].excerpt())', with args beginning with: \(listed)")
  }

  private static let specs = Dictionary(uniqueKeysWithValues: supported.map { ($0.name, $0) })
  private static let reasons = Dictionary(
    uniqueKeysWithValues: unsupported.flatMap { reason, names in
      names.split(whereSeparator: \.isWhitespace).map { (String($0), reason) }
    })

  package static let supported: [CommandSpec] = [
    StringCommands.specs, BitCommands.specs, HashCommands.specs, ListCommands.specs,
    SetCommands.specs, SortedSetCommands.specs, StreamCommands.specs, ScriptCommands.specs,
    HyperLogLogCommands.specs, GroupCommands.specs, PendingCommands.specs, WholeDatabase.specs,
    others,
  ].flatMap(\.self)

  private static let others: [CommandSpec] = [
    CommandSpec("auth", .connection, arity: -2, flags: "fast no_auth"),
    CommandSpec("client", .connection, arity: -2),
    CommandSpec("command", .connection, arity: -1),
    CommandSpec("config", .connection, arity: -2),
    CommandSpec("discard", .connection, arity: 1, flags: "fast"),
    CommandSpec("echo", .connection, arity: 2, flags: "fast"),
    CommandSpec("exec", .connection, arity: 1),
    CommandSpec("hello", .connection, arity: -1, flags: "fast no_auth"),
    CommandSpec("info", .connection, arity: -1),
    CommandSpec("multi", .connection, arity: 1, flags: "fast no_multi"),
    CommandSpec("ping", .connection, arity: -1, flags: "fast"),
    CommandSpec("psubscribe", .connection, arity: -2, flags: "pubsub no_multi"),
    CommandSpec("pubsub", .connection, arity: -2, flags: "pubsub"),
    CommandSpec("punsubscribe", .connection, arity: -1, flags: "pubsub no_multi"),
    CommandSpec("quit", .connection, arity: -1, flags: "fast no_auth"),
    CommandSpec("reset", .connection, arity: 1, flags: "fast no_auth"),
    CommandSpec("role", .connection, arity: 1, flags: "fast"),
    CommandSpec("select", .connection, arity: 2, flags: "fast"),
    CommandSpec("sentinel", .connection, arity: -2, flags: "no_multi"),
    CommandSpec("subscribe", .connection, arity: -2, flags: "pubsub no_multi"),
    CommandSpec("time", .connection, arity: 1, flags: "fast"),
    CommandSpec("unsubscribe", .connection, arity: -1, flags: "pubsub no_multi"),
    CommandSpec("unwatch", .connection, arity: 1, flags: "fast"),
    CommandSpec("wait", .connection, arity: 3),
    CommandSpec("waitaof", .connection, arity: 4),
    CommandSpec("watch", .connection, arity: -2, flags: "fast no_multi", keys: (1, -1, 1)),
  ]

  static let unsupported: [(reason: String, names: String)] = [
    (
      "fields of a hash cannot expire in kvstore",
      """
      hexpire hexpireat hexpiretime hgetex hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex
      httl
      """
    ),
    (
      "kvstore has no geospatial indexes",
      """
      geoadd geodist geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro
      geosearch geosearchstore
      """
    ),
    ("kvstore has no functions; use EVAL", "fcall fcall_ro function"),
    (
      "kvstore has no shard channels; use PUBLISH and SUBSCRIBE", "spublish ssubscribe sunsubscribe"
    ),
    (
      "every node serves every key; connect without cluster mode",
      "asking cluster clusterscan readonly readwrite"
    ),
    (
      "use kvctl to administer the cluster",
      """
      acl bgrewriteaof bgsave commandlog debug failover lastsave latency lolwut memory module
      monitor psync replconf replicaof restore-asking save shutdown slaveof slowlog swapdb sync
      """
    ),
    (
      "kvstore does not implement it",
      "lcs dump migrate move object pfdebug pfselftest restore sort sort_ro"
    ),
  ]
}
