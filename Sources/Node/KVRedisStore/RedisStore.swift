package import KVBase
package import KVFrontEnd
package import KVLoop
package import KVRESP
package import KVRedisCommands

/// Executes Redis commands on the cluster with the caller's rights. See docs/internals/redis.md.
///
/// A connection must wait for one call before it makes the next. Failures are error replies.
package actor RedisStore {
  package static var databases: Int { 16 }

  private let frontEnd: FrontEnd
  private let keyspace: String
  private let loop: EventLoop

  /// - Parameter keyspace: The keyspace of database 0. Database N is the keyspace `keyspace-N`.
  package init(frontEnd: FrontEnd, keyspace: String, loop: EventLoop) {
    (self.frontEnd, self.keyspace, self.loop) = (frontEnd, keyspace, loop)
  }

  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe loop.asUnownedSerialExecutor()
  }

  /// Runs one or more of the first `commands` in order, and returns a reply for each that it ran.
  /// The values in the replies of one call total at most a few MiB.
  package func run(_ commands: ArraySlice<DataCommand>, for caller: Caller) async -> [RESPValue] {
    []
  }

  /// Runs SCAN, KEYS, DBSIZE, RANDOMKEY, FLUSHDB or FLUSHALL. They are not atomic, so they must be
  /// refused inside MULTI. `arguments` starts with the name, and its arity has been checked.
  package func runOnKeyspace(_ arguments: [Bytes], for caller: Caller) async -> RESPValue {
    .null
  }

  /// Adds `keys` to the connection's watched keys, and returns the reply to WATCH.
  package func watch(
    _ keys: [Bytes], in watched: inout WatchedKeys, for caller: Caller
  ) async -> RESPValue {
    .null
  }

  /// Runs the commands atomically, and returns the reply to EXEC: an array with a reply for each
  /// command, `nullArray` if a watched key has changed, or an error.
  package func exec(
    _ commands: [DataCommand], watching watched: WatchedKeys, for caller: Caller
  ) async -> RESPValue {
    .null
  }
}
