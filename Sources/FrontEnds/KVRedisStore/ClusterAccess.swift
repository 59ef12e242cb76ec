internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// The calls that a `RedisStore` makes. Tests supply an in-memory implementation.
protocol ClusterAccess: Sendable {
  func perform(_ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser) async
    -> Outcome
  /// Like `perform`, without a task. Call it on the store's loop, on which `done` runs too.
  func start(
    _ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser,
    _ done: @escaping @Sendable (Outcome) -> Void) throws(KVError)
  /// Succeeds if the name is taken.
  func createPinnedKeyspace(_ name: String, for user: FrontEndUser) async throws(KVError)
}

/// Sends each call through the user's own client.
struct FrontEndAccess: ClusterAccess {
  let frontEnd: FrontEnd
  let loop: EventLoop

  func perform(_ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser) async
    -> Outcome
  {
    do {
      return try await frontEnd.client(for: user, on: loop).perform(operation, options)
    } catch {
      return .rejected(Failure(.unavailable, .none, notStarted: true, error.message))
    }
  }

  func start(
    _ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser,
    _ done: @escaping @Sendable (Outcome) -> Void
  ) throws(KVError) {
    let client = try frontEnd.client(for: user, on: loop)
    // The pool may evict the client, which would then close and cancel the call.
    client.start(operation, options) { outcome in withExtendedLifetime(client) { done(outcome) } }
  }

  func createPinnedKeyspace(_ name: String, for user: FrontEndUser) async throws(KVError) {
    do {
      try await frontEnd.client(for: user, on: loop).createPinnedKeyspace(name)
    } catch {
      guard error.kind == .alreadyExists else { throw error }
    }
  }
}
