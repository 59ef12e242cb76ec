internal import KVBase
internal import KVRedisCommands

/// The commands between `MULTI` and `EXEC`.
struct QueuedTransaction {
  /// The connection commands that have a short reply and do not change the connection's settings.
  private static let queueable: Set = [
    "ping", "echo", "time", "info", "role", "unwatch", "wait", "waitaof",
  ]

  private(set) var commands: [(spec: CommandSpec, arguments: [Bytes])] = []
  private(set) var bytes = 0
  /// Whether a command was refused, so that `EXEC` must discard the transaction.
  private(set) var isAborted = false

  mutating func append(_ spec: CommandSpec, _ arguments: [Bytes]) throws(CommandError) {
    let isStored = spec.kind != .connection && spec.name != "flushall"
    guard isStored || Self.queueable.contains(spec.name) else {
      throw CommandError("ERR Command '\(spec.name)' not allowed inside a transaction")
    }
    guard !isAborted else { return }
    bytes += arguments.memoryBytes
    guard commands.count < RedisLimits.queuedCommands, bytes <= RedisLimits.queuedBytes else {
      throw CommandError(
        "ERR transaction too large: the limits are \(RedisLimits.queuedCommands) commands and"
          + " \(RedisLimits.queuedBytes) bytes")
    }
    // A short argument must not keep a whole socket read in memory.
    commands.append((spec, arguments.map { $0.isSmallPart ? $0.detached() : $0 }))
  }

  mutating func abort() {
    commands = []
    bytes = 0
    isAborted = true
  }
}
