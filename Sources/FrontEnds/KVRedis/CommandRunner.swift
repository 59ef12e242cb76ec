internal import KVBase
internal import KVClient
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

internal import struct KVNodeContract.UserID

/// Interprets the requests of one connection, and holds its transaction and its watched keys.
final class CommandRunner {
  enum Action {
    case reply(RESPValue)
    case replies([RESPValue])
    /// Run the command, if possible in one batch with the data commands that follow it.
    case data(StoreCommand, FrontEndUser)
    case block(StoreCommand, CommandSpec.Wait, FrontEndUser)
    /// Pass the call to `perform`, and handle no other request until it returns.
    case call(Call, FrontEndUser)
    case subscribe([Bytes], FrontEndUser)
    case closeAfter(RESPValue)
    /// Close the connection without a reply, so that a Sentinel client asks another node.
    case close
  }

  enum Call {
    case database([Bytes])
    case watch([Bytes])
    case exec(QueuedTransaction)
    case pubsub([Bytes])
    case info([Bytes])
    case clientList
    case wait(ReplicaWait)

    /// Whether the call can take long and has no effect, so that it ends with its connection.
    var isAbandonable: Bool {
      if case .wait = self { return true }
      guard case .database(let arguments) = self else { return false }
      return ["scan", "keys", "dbsize", "randomkey"].contains(arguments[0].keyword)
    }
  }

  private let client: ClientState
  private let local: ConnectionCommands
  private let table: SessionTable
  let subscriber: Subscriber
  private let connection: Connection
  let publisher: Publisher
  private var transaction: QueuedTransaction?
  private var watched = WatchedKeys()
  /// Whether a WATCH was refused while the node was starting, so that the next EXEC must fail.
  private var hasRefusedWatch = false

  init(client: ClientState, on connection: Connection, table: SessionTable) {
    self.connection = connection
    self.client = client
    self.table = table
    subscriber = Subscriber(table.subscriptions, on: connection)
    publisher = Publisher(connection: connection, table: table)
    local = ConnectionCommands(client: client, table: table)
  }

  /// `nil` outside `MULTI`.
  var queuedCommands: Int? { transaction?.commands.count }
  var bufferedBytes: Int { transaction?.bytes ?? 0 }
  private var pacer: Pacer { table.subscriptions.pacer }

  func action(for arguments: [Bytes]) -> Action {
    do {
      return try interpret(arguments)
    } catch {
      guard arguments[0].keyword == "exec" else {
        transaction?.abort()
        return .reply(error.reply)
      }
      discard()
      let reason = error.message.dropFirst(error.message.hasPrefix("ERR ") ? 4 : 0)
      return .reply(.error("EXECABORT Transaction discarded because of: \(reason)"))
    }
  }

  private func interpret(_ arguments: [Bytes]) throws(CommandError) -> Action {
    let spec = try CommandTable.resolve(arguments)
    client.noteCommand(spec, arguments)
    if spec.kind == .connection, let action = try interpretForAnyone(spec, arguments) {
      return action
    }
    if subscriber.count > 0, !client.isRESP3, let action = try interpretSubscribed(spec, arguments)
    {
      return action
    }
    let user: FrontEndUser
    do {
      user = try client.currentUser()
    } catch {
      if error.isLoading, spec.name == "sentinel" || client.hasSentRole { return .close }
      // A client subscribes again after a closed connection, but not after an error.
      if spec.name == "subscribe" || spec.name == "psubscribe", transaction == nil,
        error.isLoading || client.hasAuthenticatedTooEarly
      {
        return .closeAfter(error.reply)
      }
      guard error.isLoading, let action = interpretWhileLoading(spec, arguments) else {
        throw error
      }
      return action
    }
    if transaction != nil { return try interpretInTransaction(spec, arguments, user) }
    switch spec.kind {
    case .data, .executed:
      let command = try StoreCommand(spec, arguments, database: client.database)
      return spec.wait(in: arguments).map { .block(command, $0, user) } ?? .data(command, user)
    case .database: return .call(.database(arguments), user)
    case .connection: break
    }
    switch spec.name {
    case "multi": transaction = QueuedTransaction()
    case "unwatch": discard()
    case "watch": return .call(.watch(Array(arguments.dropFirst())), user)
    case "wait", "waitaof": return .call(.wait(try ReplicaWait(arguments)), user)
    case "client" where arguments.count == 2 && arguments[1].keyword == "list":
      return .call(.clientList, user)
    case "sentinel":
      guard let session = table.sessions[client.id] else { return .close }
      let reply = try table.sentinel.reply(to: Subcommand(arguments), from: session)
      return reply.map(Action.reply) ?? .close
    case "subscribe" where Sentinel.serves(arguments.dropFirst()):
      guard !table.outages.hasLasted else { return .close }
      if let session = table.sessions[client.id] { table.sentinel.add(session) }
      return .replies(arguments.dropFirst().map(subscriber.addSentinelChannel))
    case "subscribe", "psubscribe": return .subscribe(arguments, user)
    case "pubsub": return .call(.pubsub(arguments), user)
    case "unsubscribe", "punsubscribe":
      // A pause here would let a message overtake a subscribe command that follows.
      return .replies(pacer.charge(user.name) { subscriber.unsubscribe(arguments) })
    case "info" where ServerInfo.includes("keyspace", in: arguments.dropFirst()):
      return .call(.info(arguments), user)
    case "exec", "discard": return .reply(.error("ERR \(spec.name.uppercased()) without MULTI"))
    default: return .reply(local.reply(to: spec, arguments, from: user))
    }
    return .reply(.ok)
  }

  /// In RESP2, a subscribed client cannot tell other replies from messages.
  private func interpretSubscribed(_ spec: CommandSpec, _ arguments: [Bytes]) throws(CommandError)
    -> Action?
  {
    guard !spec.name.hasSuffix("subscribe") else { return nil }
    guard spec.name == "ping" else {
      throw CommandError(
        "ERR Can't execute '\(spec.name)': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT /"
          + " RESET are allowed in this context")
    }
    guard arguments.count <= 2 else { throw .arity("ping") }
    return .reply(.array([.text("pong"), .bulk(arguments.dropFirst().first ?? Bytes())]))
  }

  /// Handles the commands that need no authentication, and returns `nil` for all others.
  private func interpretForAnyone(
    _ spec: CommandSpec, _ arguments: [Bytes]
  ) throws(CommandError) -> Action? {
    switch spec.name {
    case "quit": return .closeAfter(.ok)
    case "reset":
      discard()
      client.reset()
      subscriber.removeAll(isClosing: false)
      return .reply(.simple("RESET"))
    case _ where subscriber.count > 0 && !client.isRESP3: return nil
    case "auth" where transaction == nil: return .reply(try local.authenticate(arguments))
    case "hello" where transaction == nil: return .reply(try local.hello(arguments))
    default: return nil
    }
  }

  /// Handles the commands that change the meaning of later ones. A client may ignore their errors,
  /// and its later commands would then run in another database, or without their transaction.
  private func interpretWhileLoading(_ spec: CommandSpec, _ arguments: [Bytes]) -> Action? {
    switch spec.name {
    case "select" where transaction == nil:
      do { return .reply(try local.select(arguments[1])) } catch { return .reply(error.reply) }
    case "multi" where transaction == nil: transaction = QueuedTransaction()
    case "discard" where transaction != nil, "unwatch" where transaction == nil: discard()
    case "watch":
      hasRefusedWatch = true
      return nil
    default: return nil
    }
    return .reply(.ok)
  }

  private func interpretInTransaction(
    _ spec: CommandSpec, _ arguments: [Bytes], _ user: FrontEndUser
  ) throws(CommandError) -> Action {
    switch spec.name {
    case "discard":
      discard()
      return .reply(.ok)
    case "exec":
      if let queued = transaction, !queued.isAborted, !hasRefusedWatch {
        return .call(.exec(queued), user)
      }
      discard()
      return .reply(.error("EXECABORT Transaction discarded because of previous errors."))
    default:
      try transaction?.append(spec, arguments)
      return .reply(.simple("QUEUED"))
    }
  }

  private func discard() {
    transaction = nil
    watched = WatchedKeys()
    hasRefusedWatch = false
  }

  func perform(_ call: Call, for caller: Caller, on store: isolated RedisStore) async -> [RESPValue]
  {
    switch call {
    case .database(let arguments): return [await store.runOnKeyspace(arguments, for: caller)]
    case .pubsub(let arguments): return [await reply(toPubSub: Subcommand(arguments), for: caller)]
    case .info(let arguments):
      // Health checks use INFO, so it must answer soon during an outage too.
      var caller = caller
      caller.timeLimit = .seconds(1)
      let sizes = await store.sizes(for: caller)
      return [ServerInfo(table: table).info(arguments.dropFirst(), sizes: sizes, for: caller.user)]
    case .clientList: return [await table.directory.clients.reply(for: caller, on: connection)]
    case .wait(let wait): return [await store.run(wait, for: caller)]
    case .watch(let keys):
      var extended = watched
      defer { watched = extended }
      return [await store.watch(keys, in: &extended, for: caller)]
    case .exec(let queued):
      defer { discard() }
      let (commands, slots) = prepare(queued, for: caller.user)
      let counts = await publisher.prepare(commands[...], for: caller)
      let reply = await store.exec(commands, watching: watched, for: caller)
      guard case .array(let stored) = reply else { return [reply] }
      var rest = await publisher.complete(stored, of: commands[...], counts, for: caller)[...]
      let replies: [RESPValue] = zip(queued.commands, slots).compactMap { command, slot in
        guard command.spec.name.hasPrefix("wait") else { return slot ?? rest.popFirst() }
        // It does not block, and also covers the writes of its own transaction.
        do throws(CommandError) {
          return try ReplicaWait(command.arguments).reply(for: caller)
        } catch {
          return error.reply
        }
      }
      return [.array(replies)]
    }
  }

  private func reply(toPubSub command: Subcommand, for caller: Caller) async -> RESPValue {
    let gate = table.directory.subscriptionQueries
    let user = UserID(name: caller.user.name)
    do { try await gate.enter(for: user, within: caller.timeLimit) } catch {
      return .error("TRYAGAIN \(error.message)")
    }
    defer { gate.leave(for: user) }
    let counts = table.directory.peers.subscriptions.withLock {
      $0.visible(to: caller.user, keyspace: table.store.name(of: caller.database))
    }
    do {
      return try await counts.reply(to: command, of: caller.user.name, on: connection, pacer)
    } catch {
      return error.reply
    }
  }

  /// Returns the commands for the store, and a slot for the reply to each queued command. The
  /// slots that the store must fill are `nil`.
  private func prepare(
    _ queued: QueuedTransaction, for user: FrontEndUser
  ) -> (commands: [StoreCommand], slots: [RESPValue?]) {
    var commands: [StoreCommand] = []
    var slots: [RESPValue?] = []
    for (spec, arguments) in queued.commands {
      guard spec.kind != .connection else {
        slots.append(spec.name == "unwatch" ? .ok : local.reply(to: spec, arguments, from: user))
        continue
      }
      do {
        commands.append(try StoreCommand(spec, arguments, database: client.database))
        slots.append(nil)
      } catch {
        slots.append(error.reply)
      }
    }
    return (commands, slots)
  }
}

extension StoreCommand {
  var isPublish: Bool { spec.kind == .executed && spec.name == "publish" }
  var mayPublish: Bool { spec.runsScript && spec.isWrite || isPublish }
}
