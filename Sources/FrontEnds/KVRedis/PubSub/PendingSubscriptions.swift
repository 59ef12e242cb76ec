internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRedisStore

/// The subscribe commands that a port has accepted and not yet answered.
///
/// Many clients publish on another connection without waiting for the confirmation. A subscription
/// starts after a read, which such a message could overtake. A command that can publish therefore
/// waits for the earlier subscriptions in its database. The wait is limited, so that a subscription
/// that is stuck or throttled cannot make other commands fail.
final class PendingSubscriptions: Sendable {
  private struct Command {
    let user: String
    let database: Int
    let received: ContinuousClock.Instant
  }

  private static var longestPause: Duration { .milliseconds(16) }

  private let loops: PortLoops
  private let limits: RedisLimits
  /// A connection has one command here, except while it passes from one to the next.
  private let state = Locked((lastTicket: 0, commands: [Int: Command]()))
  private let isIgnored = PubSubFault.publishOvertakesSubscribe.isPlanted

  init(on loops: PortLoops, limits: RedisLimits) {
    self.loops = loops
    self.limits = limits
  }

  /// Returns the ticket for `remove`.
  func add(for caller: Caller, received: ContinuousClock.Instant) -> Int {
    let command = Command(user: caller.user.name, database: caller.database, received: received)
    return state.withLock {
      $0.lastTicket += 1
      $0.commands[$0.lastTicket] = command
      return $0.lastTicket
    }
  }

  func remove(_ ticket: Int) { state.withLock { $0.commands[ticket] = nil } }

  /// Returns when the caller's messages cannot overtake a subscription.
  func wait(for caller: Caller) async {
    guard !isIgnored else { return }
    // A command that reached another loop's socket first may not have been read yet.
    await loops.awaitReads()
    let start = ContinuousClock.now
    var pause = Duration.milliseconds(1)
    while !Task.isCancelled, mustWait(caller, since: start) {
      try? await Task.sleep(for: pause)
      pause = min(pause * 2, Self.longestPause)
    }
  }

  private func mustWait(_ caller: Caller, since start: ContinuousClock.Instant) -> Bool {
    let waited = ContinuousClock.now - start
    return state.withLock {
      $0.commands.values.contains { command in
        guard command.database == caller.database, command.received <= start else { return false }
        let isOwn = command.user == caller.user.name
        return waited < (isOwn ? limits.ownSubscriptionWait : limits.otherSubscriptionWait)
      }
    }
  }
}
