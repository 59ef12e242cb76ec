package import KVFrontEnd
internal import Synchronization

/// The user, the database and the deadline of a call to a `RedisStore`.
package struct Caller: Sendable {
  /// redis-py sends a command again after 5 s, so the reply must arrive well before that.
  static var timeLimit: Duration { .seconds(3) }

  let user: FrontEndUser
  let database: Int
  let received: ContinuousClock.Instant
  let order: PipelineOrder

  /// - Parameters:
  ///   - received: When the first command of the call arrived. The call ends within 3 s of this
  ///     time.
  ///   - order: The same object for all calls of a connection.
  package init(
    user: FrontEndUser, database: Int, received: ContinuousClock.Instant, order: PipelineOrder
  ) {
    self.user = user
    self.database = database
    self.received = received
    self.order = order
  }
}

/// Keeps the commands of one connection from overtaking a write whose outcome is unknown.
///
/// Such a write can still take effect. The commands that arrived before it was reported were sent
/// without that knowledge, so they are rejected.
package final class PipelineOrder: Sendable {
  private let lastUnknownOutcome = Mutex<ContinuousClock.Instant?>(nil)

  package init() {}

  func recordUnknownOutcome() { lastUnknownOutcome.withLock { $0 = .now } }

  func admitsCommand(received: ContinuousClock.Instant) -> Bool {
    lastUnknownOutcome.withLock { $0.map { received > $0 } ?? true }
  }
}
