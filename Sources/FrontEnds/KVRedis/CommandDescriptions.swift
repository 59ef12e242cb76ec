internal import KVBase
internal import KVRESP
internal import KVRedisCommands

/// Answers `COMMAND`, which lists only the supported commands.
enum CommandDescriptions {
  static func reply(to arguments: [Bytes], from client: ClientState) throws(CommandError)
    -> RESPValue
  {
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
      return .array(try keys(of: command.operands, client).map(RESPValue.bulk))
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

  private static func keys(of arguments: [Bytes], _ client: ClientState) throws(CommandError)
    -> [Bytes]
  {
    guard CommandTable.spec(named: arguments[0]) != nil else {
      throw CommandError("ERR Invalid command specified")
    }
    guard let spec = try? CommandTable.resolve(arguments) else {
      throw CommandError("ERR Invalid number of arguments specified for command")
    }
    let (first, last, step) = spec.keys
    if first > 0 {
      let end = last < 0 ? arguments.count + last : last
      return stride(from: first, through: end, by: step).map { arguments[$0] }
    }
    guard spec.kind == .data else { throw CommandError("ERR The command has no key arguments") }
    guard let command = client.dataCommand(arguments) else {
      throw CommandError("ERR Invalid arguments specified for command")
    }
    return command.keys
  }
}
