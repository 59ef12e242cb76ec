internal import KVBase
internal import KVRESP
internal import KVRedisCommands

/// Answers `COMMAND`, which lists only the supported commands.
enum CommandDescriptions {
  static func reply(to arguments: [Bytes]) throws(CommandError) -> RESPValue {
    guard arguments.count > 1 else { return .array(CommandTable.supported.map(describe)) }
    let command = Subcommand(arguments)
    switch command.name {
    case "count":
      try command.require(0...0)
      return .integer(Int64(CommandTable.supported.count))
    case "list":
      guard command.operands.isEmpty else { throw .syntax }
      return .array(CommandTable.supported.map { .text($0.name) })
    case "info" where command.operands.isEmpty: return .array(CommandTable.supported.map(describe))
    case "info":
      try command.require(...RedisLimits.queriedNames)
      return .array(command.operands.map { CommandTable.spec(named: $0).map(describe) ?? .null })
    case "getkeys":
      try command.require(1...)
      return .array(try keys(of: command.operands).map(RESPValue.bulk))
    // After an error to `COMMAND DOCS`, redis-cli uses its built-in help.
    default: return try command.help(["COUNT", "LIST", "INFO", "GETKEYS"])
    }
  }

  /// The last four elements are the ACL categories, tips, key specifications and subcommands.
  private static func describe(_ spec: CommandSpec) -> RESPValue {
    .array([
      .text(spec.name), .integer(Int64(spec.arity)), .set(spec.flags.map(RESPValue.simple)),
      .integer(Int64(spec.keys.first)), .integer(Int64(spec.keys.last)),
      .integer(Int64(spec.keys.step)), .set([]), .set([]), .set([]), .set([]),
    ])
  }

  private static func keys(of arguments: [Bytes]) throws(CommandError) -> [Bytes] {
    guard CommandTable.spec(named: arguments[0]) != nil else {
      throw CommandError("ERR Invalid command specified")
    }
    guard let spec = try? CommandTable.resolve(arguments) else {
      throw CommandError("ERR Invalid number of arguments specified for command")
    }
    let keys = spec.flags.contains("pubsub") ? [] : spec.keys(in: arguments)
    guard keys.isEmpty, !spec.runsScript else { return keys }
    throw CommandError(
      spec.flags.contains("movablekeys")
        ? "ERR Invalid arguments specified for command" : "ERR The command has no key arguments")
  }
}
