internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// Repeats a blocking command until it has a result or its timeout has passed.
final class BlockingCommand {
  /// The pause after an attempt that has failed without an effect.
  private static var retryDelay: TimeAmount { .milliseconds(200) }

  private var command: StoreCommand
  private let wait: CommandSpec.Wait
  private let table: SessionTable
  private let waiter: Waiter
  private let end: Instant?
  private let client: ClientState
  /// Whether an attempt has found nothing, so that the client counts as blocked.
  private(set) var isBlocked = false {
    didSet { if isBlocked != oldValue { client.isBlocked = isBlocked } }
  }

  init(
    _ command: StoreCommand, _ wait: CommandSpec.Wait, of client: ClientState, user: FrontEndUser,
    table: SessionTable
  ) {
    self.command = command
    self.wait = wait
    self.client = client
    self.table = table
    let isSorted = command.spec.name.hasPrefix("bz")
    waiter = table.blocked.add(
      keys: wait.keys, database: client.database, user: user,
      kind: command.spec.isWrite ? (isSorted ? .sortedSet : .list) : .reader)
    end = wait.milliseconds.map { SystemClock.instant() + .milliseconds(min($0, 1 << 40)) }
  }

  var isSleeping: Bool { waiter.isSleeping }
  var onlyReads: Bool { !command.spec.isWrite }

  /// No attempt starts after this call, and the element of a running one returns to its key.
  func cancel() {
    isBlocked = false
    waiter.cancel()
  }

  /// `nextCaller` checks the user again for each attempt. `willSleep` runs before each pause.
  func run(
    on store: isolated RedisStore, nextCaller: () throws(CommandError) -> Caller,
    willSleep: () -> Void
  ) async -> (reply: RESPValue, delivery: Delivery?) {
    var hasPopped = false
    defer {
      table.blocked.remove(waiter, hasPopped: hasPopped)
      if isBlocked { client.isBlocked = false }
    }
    while true {
      var caller: Caller
      do { caller = try nextCaller() } catch { return (error.reply, nil) }
      guard !waiter.isCancelled else { return (.nullArray, nil) }
      caller.isBlocked = isBlocked
      waiter.beginAttempt()
      let (reply, delivery) = await attempt(for: caller, on: store)
      guard !waiter.isCancelled else {
        // A held element returns by itself.
        if delivery == nil { await store.putBack(reply, of: command, for: caller) }
        return (.nullArray, nil)
      }
      let mustRetry = reply.errorMessage?.hasPrefix("TRYAGAIN") == true && !caller.order.isRejecting
      guard reply.isNull || mustRetry else {
        hasPopped = !reply.isError
        return (reply, delivery)
      }
      isBlocked = isBlocked || !mustRetry
      let retry = SystemClock.instant() + Self.retryDelay
      willSleep()
      await table.blocked.sleep(
        waiter, as: caller.user, until: mustRetry ? min(retry, end ?? retry) : end)
      // A null reply is true only if an attempt has found nothing.
      if waiter.isCancelled || SystemClock.instant() >= (end ?? .distantFuture) {
        return (isBlocked ? .nullArray : reply, nil)
      }
    }
  }

  private func attempt(for caller: Caller, on store: isolated RedisStore) async
    -> (RESPValue, Delivery?)
  {
    guard !command.spec.isWrite else {
      return await store.pop(command, isHeld: table.redelivers, for: caller)
    }
    // `XREAD` ends with an ID for each key. Repeating `$` would skip the entries in between.
    for (key, at) in zip(wait.keys, command.arguments.indices.suffix(wait.keys.count))
    where command.arguments[at] == "$" {
      guard let spec = CommandTable.spec(named: "xrevrange"),
        let last = try? StoreCommand(
          spec, ["xrevrange", key, "+", "-", "count", "1"], database: 0),
        let reply = await store.run([last], for: caller).first
      else { continue }
      // `XREAD` itself reports a wrong type, after the errors of earlier streams.
      guard reply.errorMessage?.hasPrefix("WRONGTYPE") != true else {
        command.arguments[at] = "0-0"
        continue
      }
      guard case .encoded(let bytes) = reply, !reply.isError else { return (reply, nil) }
      // The lines are the lengths of two arrays, the length of the ID, and the ID.
      let lines = bytes[0..<min(bytes.count, 80)].array.split { $0 == 13 || $0 == 10 }
      command.arguments[at] = lines.count > 3 ? Bytes(Array(lines[3])) : "0-0"
    }
    return await store.pop(command, isHeld: false, for: caller)
  }
}
