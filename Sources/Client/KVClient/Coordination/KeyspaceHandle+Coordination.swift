extension KeyspaceHandle {
  /// Watches a range of keys.
  public func watch(
    _ range: ScanRange, from start: Watch.Start = .now, progress: Duration? = nil
  ) async throws(KVError) -> Watch {
    try await client.watch(range, from: start, progress: progress, options: options)
  }

  /// Watches one key.
  public func watch(
    _ key: some KeyConvertible, from start: Watch.Start = .now, progress: Duration? = nil
  ) async throws(KVError) -> Watch {
    try await client.watch(key, from: start, progress: progress, options: options)
  }

  /// Acquires a lock, runs `body`, and releases the lock.
  public func withLock<Result: Sendable>(
    _ name: String, timeToLive: Duration = .seconds(10), wait: Duration? = nil,
    _ body: @escaping @Sendable (Lock) async throws -> Result
  ) async throws -> Result {
    try await client.withLock(name, timeToLive: timeToLive, wait: wait, options: options, body)
  }
}
