internal import KVBase

/// A client of `kvnode`'s Redis port, as described in docs/guides/redis.md. Unlike most Redis
/// clients, it never sends a command twice.
final class KVRedisClient: SystemClient {
  private typealias Connection = RequestConnection<RedisReplyParser>

  /// The error codes for which the guide guarantees that a command had no effect.
  private static let rejections: Set<Substring> = ["TRYAGAIN", "LOADING"]

  private let connections: FrontEndConnections<RedisReplyParser>
  /// The first command on each connection.
  private let greeting: [String]

  init(_ connections: FrontEndConnections<RedisReplyParser>, token: String?) {
    self.connections = connections
    greeting = token.map { ["AUTH", $0] } ?? ["PING"]
  }

  func close() async { connections.close() }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    let deadline = ContinuousClock.now + timeout
    let command: [String]
    switch call {
    case .read(let key, .linearizable): command = ["GET", key]
    case .write(let key, let value): command = ["SET", key, value]
    case .compareAndSet(let key, let expected, let new):
      command = ["SET", key, new] + (expected.map { ["IFEQ", $0] } ?? ["NX"])
    case .delete(let key): command = ["DEL", key]
    case .add(let key, let delta): command = ["INCRBY", key, "\(delta)"]
    case .push(let key, let value): command = ["LPUSH", key, value]
    case .pop(let key, let seconds):
      command = seconds.map { ["BRPOP", key, "\($0)"] } ?? ["RPOP", key]
    case .replace(let key, let seen, let new): return await replace(key, seen, new, deadline)
    case .read, .deleteVersion, .scan, .run, .insert, .remove: return CallResult(.unsupported)
    }
    return Self.result(of: call, await start(command, deadline).result)
  }

  /// Redis has no versions, so the context of a read is its value. The value is read again after
  /// `WATCH`, and `EXEC` must notice any later change.
  private func replace(
    _ key: String, _ seen: Call.Seen, _ new: String, _ deadline: ContinuousClock.Instant
  ) async -> CallResult {
    let (watched, used) = await start(["WATCH", key], deadline)
    guard let connection = used, case .response(.status) = watched else {
      used?.close()
      return CallResult(.refused("WATCH failed: \(watched)"))
    }
    func send(_ command: String...) async -> Connection.Result {
      await Self.send(command, on: connection, deadline)
    }
    /// Nothing is written before `EXEC`. Closing the connection discards its state.
    func abandon(_ reason: String) -> CallResult {
      connection.close()
      return CallResult(.refused(reason))
    }
    let current = Self.result(of: .read(key: key, .linearizable), await send("GET", key))
    if let reason = current.failure { return abandon(reason) }
    guard current.seen == seen else {
      guard case .response(.status) = await send("UNWATCH") else {
        return abandon("UNWATCH failed")
      }
      return CallResult(.mismatch)
    }
    guard case .response(.status) = await send("MULTI"),
      case .response(.status) = await send("SET", key, new)
    else { return abandon("the transaction could not be queued") }
    let result = Self.result(of: .replace(key: key, seen, new: new), await send("EXEC"))
    if result.failure != nil { connection.close() }
    return result
  }

  // MARK: Requests

  /// Sends the first command of a call. Tries the next node only if the command was not sent.
  private func start(
    _ command: [String], _ deadline: ContinuousClock.Instant
  ) async -> (result: Connection.Result, connection: Connection?) {
    for connection in connections.inOrder {
      var result = await Self.send(command, on: connection, deadline)
      if case .notSent = result {
        let greeted = await Self.send(greeting, on: connection, deadline, connects: true)
        guard case .response(.status) = greeted else {
          connection.close()
          continue
        }
        result = await Self.send(command, on: connection, deadline)
      }
      if case .notSent = result { continue }
      return (result, connection)
    }
    return (.notSent("no node accepted a connection in time"), nil)
  }

  /// Only the greeting may connect, because a new connection has no user and watches no key.
  private static func send(
    _ command: [String], on connection: Connection, _ deadline: ContinuousClock.Instant,
    connects: Bool = false
  ) async -> Connection.Result {
    let arguments = command.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
    return await connection.send(
      "*\(command.count)\r\n" + arguments, connects: connects, within: deadline - .now)
  }

  // MARK: Replies

  private static func result(of call: Call, _ sent: Connection.Result) -> CallResult {
    switch sent {
    case .notSent(let why): CallResult(.refused(why))
    case .noResponse(let why): CallResult(.unknown(why))
    case .response(let reply): result(of: call, reply: reply)
    }
  }

  static func result(of call: Call, reply: RedisReply) -> CallResult {
    var result = CallResult(.done)
    switch (call, reply) {
    case (_, .error(let message)):
      let isRejected = rejections.contains(message.prefix { $0 != " " })
      result.outcome = isRejected ? .refused(message) : .unknown(message)
    case (.read, .text(let value)):
      result.value = value
      // The prefix distinguishes an empty value from an absent key.
      result.context = Array("=\(value)".utf8)
    case (.read, .null), (.write, .status("OK")), (.compareAndSet, .status("OK")): break
    case (.compareAndSet, .null), (.replace, .null): result.outcome = .mismatch
    case (.replace(let key, _, let new), .array(let replies)) where replies.count == 1:
      return self.result(of: .write(key: key, value: new), reply: replies[0])
    case (.delete, .integer(let count)): result.existed = count > 0
    case (.add, .integer(let sum)): result.sum = sum
    case (.push, .integer(1...)), (.pop, .null): break
    case (.pop(_, nil), .text(let value)): result.value = value
    case (.pop(let key, _?), .array(let pair)) where pair.count == 2 && pair[0] == .text(key):
      return self.result(of: .pop(key: key, blockSeconds: nil), reply: pair[1])
    default: result.outcome = .unknown("the reply does not match the command: \(reply)")
    }
    return result
  }
}
