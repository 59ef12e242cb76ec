internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// A token bucket for each user with a rate limit. A bucket holds one second's worth of tokens, and
/// all of the user's connections to this node share it.
///
/// A request takes a token for each of its operations, but is admitted as soon as the bucket has
/// one. A batch that exceeds the bucket thus runs, and later requests wait until its debt is paid.
/// A Redis pipeline is not atomic, so it causes no debt: it ends when it has used the bucket up.
struct RateLimiter: Sendable {
  private static var burst: TimeAmount { .seconds(1) }

  private struct Pipeline {
    let user: String
    /// The time in which the bucket gains one token.
    let interval: TimeAmount
    let tokens: Int
  }

  /// The time at which each bucket is full again.
  private var fullAt: [String: Instant] = [:]
  /// The pipelines of several commands that have no reply yet, by their streams.
  private var pipelines: [ConnectionID: [UInt32: Pipeline]] = [:]

  /// Takes the request's tokens, or returns the error if the bucket is empty.
  mutating func refusal(of request: Request, from caller: Caller, by user: Principal, now: Instant)
    -> Failure?
  {
    guard user.requestsPerSecond > 0, !Self.isExempt(request) else { return nil }
    let interval = TimeAmount(
      nanoseconds: max(1, Self.burst.nanoseconds / UInt64(user.requestsPerSecond)))
    let start = max(fullAt[user.name] ?? now, now)
    let next = start + interval
    guard next > now + Self.burst else {
      var tokens = max(1, request.operationCount)
      if tokens > 1, case .redis(let call) = request.body, call.kind == .pipeline {
        tokens = min(tokens, Int((now + Self.burst - start).nanoseconds / interval.nanoseconds))
        pipelines[caller.connection, default: [:]][caller.stream] =
          Pipeline(user: user.name, interval: interval, tokens: tokens)
      }
      fullAt[user.name] = start + interval * UInt64(tokens)
      return nil
    }
    return Failure(
      .resourceExhausted, .rateLimited, notStarted: true,
      "rate limit exceeded: the user '\(user.name)' may send \(user.requestsPerSecond) requests "
        + "per second to each node; retry later",
      retryAfter: .milliseconds((next - (now + Self.burst)).milliseconds + 1))
  }

  /// The number of commands that may run of a pipeline that has just been admitted.
  func admittedCommands(of caller: Caller) -> Int {
    pipelines[caller.connection]?[caller.stream]?.tokens ?? .max
  }

  /// Returns the tokens of the commands that a pipeline has not reached, because the client sends
  /// those again. `outputs` is `inout` only so that it is not copied.
  mutating func finishTurn(_ outputs: inout NodeOutputs) {
    guard !pipelines.isEmpty else { return }
    for (caller, reply) in outputs.replies {
      guard let pipeline = pipelines[caller.connection]?.removeValue(forKey: caller.stream) else {
        continue
      }
      if pipelines[caller.connection]?.isEmpty == true { remove(caller.connection) }
      var used = pipeline.tokens
      if case .applied(.redis(let result), _) = reply { used = result.replyList.count }
      if case .failed(let failure) = reply, failure.notStarted { used = 1 }
      guard used < pipeline.tokens, let full = fullAt[pipeline.user] else { continue }
      let unused = pipeline.interval * UInt64(pipeline.tokens - max(1, used))
      fullAt[pipeline.user] = full.earlier(by: unused)
    }
  }

  mutating func remove(_ connection: ConnectionID) { pipelines[connection] = nil }

  /// The client library sends these requests on its own.
  private static func isExempt(_ request: Request) -> Bool {
    if case .map = request.body { return true }
    guard case .mutate(let command, _) = request.body else { return false }
    return command.body == .endSession
  }
}

// A transaction counts the operations of its longer branch, which is known before it runs.

extension Request {
  fileprivate var operationCount: Int {
    switch body {
    case .read(let command): command.operationCount
    case .mutate(let command, _): command.body.operationCount
    case .redis(let call): call.commandCount
    case .map, .admin, .watch: 1
    }
  }
}

extension ReadCommand {
  fileprivate var operationCount: Int {
    switch self {
    case .get, .scan: 1
    case .multiGet(_, let keys): keys.count
    case .transaction(let transaction): max(transaction.then.count, transaction.otherwise.count)
    case .history(_, let request, _): request.operationCount
    case .pending(let plain): plain.operationCount
    }
  }
}

extension CommandBody {
  fileprivate var operationCount: Int {
    switch self {
    case .transaction(let transaction):
      return max(transaction.then.count, transaction.otherwise.count)
    case .history(_, let request): return request.operationCount
    case .mutate(.sagas, _, .put(let put)):
      guard case .start(let plan)? = try? SagaRequest(decoding: put.value) else { return 1 }
      return plan.steps.count
    default: return 1
    }
  }
}

extension HistoryRequest {
  fileprivate var operationCount: Int {
    switch self {
    case .operation(let operation): operation.operationCount
    case .renew(let leases): leases.count
    case .load(let records, let leases): records.count + leases.count
    case .head, .size, .changes, .versions, .compact, .grant, .revoke, .lease, .leases,
      .beginImport, .finishImport:
      1
    }
  }
}

extension RevisionOperation {
  fileprivate var operationCount: Int {
    guard case .transaction(_, let then, let otherwise) = self else { return 1 }
    let counts = [then, otherwise].map { $0.reduce(0) { $0 + $1.operationCount } }
    return max(1, counts[0], counts[1])
  }
}

extension RedisCall {
  fileprivate var commandCount: Int {
    var reader = ByteReader(commands)
    var count = 0
    while !reader.isAtEnd, (try? Self.arguments(from: &reader)) != nil { count += 1 }
    return count
  }
}
