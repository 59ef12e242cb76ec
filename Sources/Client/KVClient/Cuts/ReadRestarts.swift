/// Repeats a read with several calls whose cut was lost. The read must show nothing before its end.
package enum ReadRestarts {
  /// After this many restarts, a lost cut fails the read.
  package static var limit: Int { 3 }

  package static func run<Value, Failure>(
    if isExpired: (Failure) -> Bool, _ read: () async throws(Failure) -> Value
  ) async throws(Failure) -> Value {
    for _ in 0..<limit {
      do { return try await read() } catch { guard isExpired(error) else { throw error } }
    }
    return try await read()
  }

  /// Reports the last lost cut as `unavailable`, because the caller can repeat the whole read.
  package static func run<Value>(_ read: () async throws -> Value) async throws -> Value {
    do {
      return try await run(if: { ($0 as? KVError)?.kind == .scanExpired }, read)
    } catch let error as KVError where error.kind == .scanExpired {
      throw KVError(
        .rejected, .unavailable,
        "scan expired in all \(limit + 1) attempts: the nodes lost the state that it was reading,"
          + " as after a restart; retry later")
    }
  }
}
