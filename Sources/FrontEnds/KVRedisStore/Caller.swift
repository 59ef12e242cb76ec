internal import KVBase
package import KVFrontEnd
package import KVLoop

/// The user, the database and the deadline of a call to a `RedisStore`.
package struct Caller: Sendable {
  /// redis-py sends a command again after 5 s, so the reply must arrive well before that.
  package static var standardTimeLimit: Duration { .seconds(3) }

  package var timeLimit = Self.standardTimeLimit
  package var isRESP3 = false
  /// See `RedisCall.isBlocked`.
  package var isBlocked = false
  /// Whether the call is a pop that must have no effect unless its client receives the element.
  package var needsReceiver = false
  package let user: FrontEndUser
  package let database: Int
  var received: ContinuousClock.Instant
  package internal(set) var order: PipelineOrder
  private let memory: RequestBudget.Reservation
  private let requestBytes: Int

  /// - Parameters:
  ///   - received: When the first command of the call arrived. The call ends within 3 s of this
  ///     time, unless the leader is busy (`StoreLimits.busyTime`).
  ///   - order: The same object for all calls of a connection.
  ///   - memory: The connection releases it after the call.
  package init(
    user: FrontEndUser, database: Int, received: ContinuousClock.Instant, order: PipelineOrder,
    memory: RequestBudget.Reservation, requestBytes: Int
  ) {
    self.user = user
    self.database = database
    self.received = received
    self.order = order
    self.memory = memory
    self.requestBytes = requestBytes
  }

  /// Reserves memory for the request, and for `bytes` that the call keeps while it waits. The call
  /// must have had no effect yet.
  func reserveMemory(_ bytes: Int) throws(StoreError) {
    guard memory.resize(to: requestBytes + bytes) else { throw .outOfMemory }
  }
}

/// Keeps the commands of one connection from overtaking a write whose outcome is unknown.
///
/// Such a write can still take effect. The commands that arrived before it was reported were sent
/// without that knowledge, so they are rejected.
package final class PipelineOrder: Sendable {
  /// The time in which the server reads the input that waited in the socket.
  private static var catchUpTime: Duration { .milliseconds(100) }

  /// Commands that arrive until this time are rejected. The first later one clears it.
  private let barrier = Locked<ContinuousClock.Instant?>(nil)
  /// A pop must likewise not overtake the end of its connection.
  let popClock = Locked(PopClock())
  /// The keyspace of the connection's last pop, which is the only one that can be put back.
  let popKeyspace = Locked<KeyspaceID?>(nil)
  let writes = Locked(AcknowledgedWrites())
  private let hasInputEnded: @Sendable () -> Bool

  /// - Parameter hasInputEnded: Asks the socket, because a connection notices nothing while it is
  ///   not reading. It runs on the connection's loop.
  package init(hasInputEnded: @escaping @Sendable () -> Bool = { false }) {
    self.hasInputEnded = hasInputEnded
  }

  /// Call this when the connection has closed.
  package func clientLeft() {
    popClock.withLock { $0.clientLeft(at: SystemClock.wallMilliseconds()) }
  }

  /// Call this when the connection resumes reading after a pause. The next commands arrived earlier
  /// than the server can tell.
  package func readingResumed() {
    barrier.withLock { if $0 != nil { $0 = .now + Self.catchUpTime } }
  }

  /// Whether no command has arrived since the last unknown outcome.
  package var isRejecting: Bool { barrier.withLock { $0 != nil } }

  func recordUnknownOutcome() { barrier.withLock { $0 = .now } }

  /// A client that has closed only its sending side counts too, because a server cannot tell the
  /// difference.
  package var hasClientLeft: Bool {
    noticeDeparture()
    return popClock.withLock { $0.hasClientLeft }
  }

  func noticeDeparture() { if hasInputEnded() { clientLeft() } }

  /// A client that has left cannot learn that its pop had no effect, so its pipeline ends there.
  func recordDroppedPop() {
    guard hasClientLeft else { return }
    barrier.withLock { $0 = .now }
  }

  func admitsCommand(received: ContinuousClock.Instant) -> Bool {
    barrier.withLock {
      if let time = $0, received > time { $0 = nil }
      return $0 == nil
    }
  }
}
