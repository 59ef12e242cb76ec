package import KVClientCore

/// Calls without a task, for code that runs on the client's event loop.
extension Client {
  /// Starts a call, and returns its ID. `done` can run before this method returns.
  @discardableResult
  package func start(
    _ operation: ClientOperation, _ options: CallOptions, _ done: @escaping (Outcome) -> Void
  ) -> UInt64 {
    let id = front.nextID()
    front.begin(id, operation, options, done)
    return id
  }

  /// Ends a call early, unless it has completed. Its `done` still runs.
  package func cancel(_ id: UInt64) { front.cancel(id) }
}
