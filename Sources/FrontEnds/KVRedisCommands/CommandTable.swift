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
    return spec
  }

  /// The supported command with this name, in any case.
  package static func spec(named name: Bytes) -> CommandSpec? { specs[name.keyword] }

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
    SetCommands.specs, SortedSetCommands.specs, StreamCommands.specs, ScriptCommands.specs, others,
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
    CommandSpec("quit", .connection, arity: -1, flags: "fast no_auth"),
    CommandSpec("reset", .connection, arity: 1, flags: "fast no_auth"),
    CommandSpec("select", .connection, arity: 2, flags: "fast"),
    CommandSpec("time", .connection, arity: 1, flags: "fast"),
    CommandSpec("unwatch", .connection, arity: 1, flags: "fast"),
    CommandSpec("wait", .connection, arity: 3),
    CommandSpec("watch", .connection, arity: -2, flags: "fast no_multi", keys: (1, -1, 1)),
  ]

  static let unsupported: [(reason: String, names: String)] = [
    (
      "kvstore stores only strings",
      """
      blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush
      lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx sadd scard sdiff sdiffstore
      sinter sintercard sinterstore sismember smembers smismember smove spop srandmember srem
      sscan sunion sunionstore bzmpop bzpopmax bzpopmin zadd zcard zcount zdiff zdiffstore
      zincrby zinter zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember
      zrange zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank
      zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion
      zunionstore hdel hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby
      hincrbyfloat hkeys hlen hmget hmset hpersist hpexpire hpexpireat hpexpiretime hpttl
      hrandfield hscan hset hsetex hsetnx hstrlen httl hvals xack xadd xautoclaim xclaim xdel
      xgroup xinfo xlen xpending xrange xread xreadgroup xrevrange xsetid xtrim geoadd geodist
      geohash geopos georadius georadius_ro georadiusbymember georadiusbymember_ro geosearch
      geosearchstore pfadd pfcount pfdebug pfmerge pfselftest
      """
    ),
    (
      "kvstore has no bit operations",
      "bitcount bitfield bitfield_ro bitop bitpos getbit setbit"
    ),
    (
      "kvstore has no Lua scripts or functions; use MULTI, SET IFEQ or DELIFEQ",
      "eval eval_ro evalsha evalsha_ro fcall fcall_ro function script"
    ),
    (
      "kvstore has no pub/sub",
      """
      psubscribe publish pubsub punsubscribe spublish ssubscribe subscribe sunsubscribe
      unsubscribe
      """
    ),
    (
      "every node serves every key; connect without cluster mode",
      "asking cluster clusterscan readonly readwrite"
    ),
    (
      "use kvctl to administer the cluster",
      """
      acl bgrewriteaof bgsave commandlog debug failover lastsave latency lolwut memory module
      monitor psync replconf replicaof restore-asking role save shutdown slaveof slowlog swapdb
      sync
      """
    ),
    (
      "kvstore does not implement it",
      "lcs dump migrate move object restore sort sort_ro waitaof"
    ),
  ]
}
