internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// Answers the commands that concern the connection or the server, and need no stored data.
struct ConnectionCommands {
  let client: ClientState
  let table: SessionTable

  func authenticate(_ arguments: [Bytes]) throws(CommandError) -> RESPValue {
    guard arguments.count <= 3 else { throw .syntax }
    try client.authenticate(
      name: arguments.count == 3 ? arguments[1] : "default",
      password: arguments[arguments.count - 1])
    return .ok
  }

  func hello(_ arguments: [Bytes]) throws(CommandError) -> RESPValue {
    var isRESP3 = client.isRESP3
    if arguments.count > 1 {
      guard let version = try? arguments[1].integer() else {
        throw CommandError("ERR Protocol version is not an integer or out of range")
      }
      guard version == 2 || version == 3 else {
        throw CommandError("NOPROTO unsupported protocol version")
      }
      isRESP3 = version == 3
    }
    var credentials: (name: Bytes, password: Bytes)?
    var name = client.name
    var options = arguments.dropFirst(2)
    while let option = options.popFirst() {
      if option.keyword == "auth", let user = options.popFirst(), let token = options.popFirst() {
        credentials = (user, token)
      } else if option.keyword == "setname", let value = options.popFirst() {
        name = try Self.label(value, of: "Client names")
      } else {
        throw CommandError("ERR Syntax error in HELLO option '\(option.excerpt())'")
      }
    }
    if let credentials {
      try client.authenticate(name: credentials.name, password: credentials.password)
    }
    _ = try client.currentUser()
    client.isRESP3 = isRESP3
    client.name = name
    return .map([
      (.text("server"), .text(ServerInfo.name)), (.text("version"), .text(ServerInfo.redisVersion)),
      (.text("proto"), .integer(isRESP3 ? 3 : 2)), (.text("id"), .integer(Int64(client.id))),
      (.text("mode"), .text("standalone")), (.text("role"), .text("master")),
      (.text("modules"), .array([])),
    ])
  }

  func reply(to spec: CommandSpec, _ arguments: [Bytes], from user: FrontEndUser) -> RESPValue {
    do throws(CommandError) {
      switch spec.name {
      case "ping":
        guard arguments.count <= 2 else { throw .arity("ping") }
        return arguments.count == 2 ? .bulk(arguments[1]) : .simple("PONG")
      case "echo": return .bulk(arguments[1])
      case "select": return try select(arguments[1])
      case "time":
        let now = SystemClock.wallMilliseconds()
        return .array([.text(String(now / 1000)), .text(String(now % 1000 * 1000))])
      case "role": return .array([.text("master"), .integer(0), .array([])])
      case "client": return try clientCommand(Subcommand(arguments))
      case "command": return try CommandDescriptions.reply(to: arguments)
      case "config": return try ServerInfo(table: table).config(Subcommand(arguments))
      case "info": return ServerInfo(table: table).info(arguments.dropFirst(), for: user)
      default: throw CommandError("ERR unsupported command '\(spec.name)'")
      }
    } catch {
      return error.reply
    }
  }

  func select(_ argument: Bytes) throws(CommandError) -> RESPValue {
    let index = try argument.integer()
    guard Int32(exactly: index) != nil else {
      throw CommandError(
        "ERR value is out of range, value must between \(Int32.min) and \(Int32.max)")
    }
    guard (0..<RedisStore.databases).contains(Int(index)) else { throw .databaseOutOfRange }
    client.database = Int(index)
    return .ok
  }

  private func clientCommand(_ command: Subcommand) throws(CommandError) -> RESPValue {
    switch command.name {
    case "id":
      try command.require(0...0)
      return .integer(Int64(client.id))
    case "getname":
      try command.require(0...0)
      return client.name.isEmpty ? .null : .text(client.name)
    case "setname":
      try command.require(1...1)
      client.name = try Self.label(command.operands[0], of: "Client names")
    case "setinfo":
      try command.require(2...2)
      let attribute = command.operands[0]
      let value = command.operands[1]
      switch attribute.keyword {
      case "lib-name": client.library.name = try Self.label(value, of: attribute.excerpt())
      case "lib-ver": client.library.version = try Self.label(value, of: attribute.excerpt())
      default: throw CommandError("ERR Unrecognized option '\(attribute.excerpt())'")
      }
    case "info":
      try command.require(0...0)
      return .verbatim(table.sessions[client.id]?.listing ?? "")
    // Without operands, this is `CommandRunner.Call.clientList`.
    case "list": throw .syntax
    default: return try command.help(["ID", "GETNAME", "SETNAME", "SETINFO", "INFO", "LIST"])
    }
    return .ok
  }

  /// Validates a value that appears in `CLIENT LIST`.
  private static func label(_ value: Bytes, of subject: String) throws(CommandError) -> String {
    guard value.count <= RedisLimits.clientNameBytes else {
      throw CommandError("ERR \(subject) cannot exceed \(RedisLimits.clientNameBytes) bytes")
    }
    guard value.array.allSatisfy({ (0x21...0x7E).contains($0) }), let text = value.text else {
      throw CommandError("ERR \(subject) cannot contain spaces, newlines or special characters.")
    }
    return text
  }
}

extension RESPValue {
  static func text(_ text: String) -> RESPValue { .bulk(Bytes(text)) }
}
