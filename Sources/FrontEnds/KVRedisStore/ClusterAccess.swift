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

  func createPinnedKeyspace(_ name: String, for user: FrontEndUser) async throws(KVError) {
    do {
      try await frontEnd.client(for: user, on: loop).createPinnedKeyspace(name)
    } catch {
      guard error.kind == .alreadyExists else { throw error }
    }
  }
}
