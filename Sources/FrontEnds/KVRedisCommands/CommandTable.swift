package import KVBase

/// A supported command, as `COMMAND` describes it.
package struct CommandSpec: Sendable {
  package enum Kind: Sendable {
    /// Parsed by `DataCommand`.
    case data
    /// Parsed by `DatabaseCommand`.
    case database
    /// Parsed and answered by the connection.
    case connection
  }

  /// In lower case.
  package let name: String
  package let kind: Kind
  /// The number of arguments including the name. A negative number is a minimum.
  package let arity: Int
  package let flags: [String]
  /// The argument positions of the keys, or zeros. A negative position counts from the end.
  package let keys: (first: Int, last: Int, step: Int)

  fileprivate init(
    _ name: String, _ kind: Kind, arity: Int, flags: String = "", keys: (Int, Int, Int) = (0, 0, 0)
  ) {
    self.name = name
    self.kind = kind
    self.arity = arity
    self.flags = flags.split(separator: " ").map(String.init)
    self.keys = keys
  }
}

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
    CommandSpec("append", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("copy", .data, arity: -3, flags: "write", keys: (1, 2, 1)),
    CommandSpec("decr", .data, arity: 2, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("decrby", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("del", .data, arity: -2, flags: "write", keys: (1, -1, 1)),
    CommandSpec("delifeq", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("exists", .data, arity: -2, flags: "readonly fast", keys: (1, -1, 1)),
    CommandSpec("expire", .data, arity: -3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("expireat", .data, arity: -3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("expiretime", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("get", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("getdel", .data, arity: 2, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("getex", .data, arity: -2, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("getrange", .data, arity: 4, flags: "readonly", keys: (1, 1, 1)),
    CommandSpec("getset", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("incr", .data, arity: 2, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("incrby", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("incrbyfloat", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("mget", .data, arity: -2, flags: "readonly fast", keys: (1, -1, 1)),
    CommandSpec("mset", .data, arity: -3, flags: "write", keys: (1, -1, 2)),
    CommandSpec("msetex", .data, arity: -4, flags: "write movablekeys"),
    CommandSpec("msetnx", .data, arity: -3, flags: "write", keys: (1, -1, 2)),
    CommandSpec("persist", .data, arity: 2, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("pexpire", .data, arity: -3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("pexpireat", .data, arity: -3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("pexpiretime", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("psetex", .data, arity: 4, flags: "write", keys: (1, 1, 1)),
    CommandSpec("pttl", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("rename", .data, arity: 3, flags: "write", keys: (1, 2, 1)),
    CommandSpec("renamenx", .data, arity: 3, flags: "write fast", keys: (1, 2, 1)),
    CommandSpec("set", .data, arity: -3, flags: "write", keys: (1, 1, 1)),
    CommandSpec("setex", .data, arity: 4, flags: "write", keys: (1, 1, 1)),
    CommandSpec("setnx", .data, arity: 3, flags: "write fast", keys: (1, 1, 1)),
    CommandSpec("setrange", .data, arity: 4, flags: "write", keys: (1, 1, 1)),
    CommandSpec("strlen", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("substr", .data, arity: 4, flags: "readonly", keys: (1, 1, 1)),
    CommandSpec("touch", .data, arity: -2, flags: "readonly fast", keys: (1, -1, 1)),
    CommandSpec("ttl", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("type", .data, arity: 2, flags: "readonly fast", keys: (1, 1, 1)),
    CommandSpec("unlink", .data, arity: -2, flags: "write fast", keys: (1, -1, 1)),
    CommandSpec("dbsize", .database, arity: 1, flags: "readonly fast"),
    CommandSpec("flushall", .database, arity: -1, flags: "write"),
    CommandSpec("flushdb", .database, arity: -1, flags: "write"),
    CommandSpec("keys", .database, arity: 2, flags: "readonly"),
    CommandSpec("randomkey", .database, arity: 1, flags: "readonly"),
    CommandSpec("scan", .database, arity: -2, flags: "readonly"),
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
