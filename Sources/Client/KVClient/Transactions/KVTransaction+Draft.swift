extension KVTransaction {
  /// The reads and the buffered writes of one attempt of `Client.readModifyWrite`. It can read 128
  /// keys and make 128 writes.
  public struct Draft: Sendable {
    private let keyspace: KeyspaceHandle
    /// The keys that the attempt has read or written. An absent key has the entry `nil`.
    private var known: [[UInt8]: Value?] = [:]
    fileprivate var transaction = KVTransaction()

    fileprivate init(_ keyspace: KeyspaceHandle) { self.keyspace = keyspace }

    /// Reads a key, or returns `nil` if it does not exist. A repeated read returns the same value,
    /// or the draft's own write, which has version 0.
    public mutating func get(_ key: some KeyConvertible) async throws(KVError) -> Value? {
      try await multiGet([key])[0]
    }

    /// Reads several keys in parallel, and returns their values in the same order.
    public mutating func multiGet(_ keys: [some KeyConvertible]) async throws(KVError) -> [Value?] {
      let keys = keys.map { $0.keyBytes }
      let missing = Array(Set(keys.filter { known.index(forKey: $0) == nil }))
      do throws(KVError) {
        let values = missing.isEmpty ? [] : try await keyspace.multiGet(missing)
        for (key, value) in zip(missing, values) {
          known.updateValue(value, forKey: key)
          transaction.comparisons.append(.version(key, .equal, value?.version ?? 0))
        }
      } catch {
        throw error.withoutEffect
      }
      return keys.map { known[$0, default: nil] }
    }

    /// Sets the value of a key at the commit. Without a `lifetime`, the record becomes permanent.
    public mutating func put(
      _ key: some KeyConvertible, _ value: some KeyConvertible, lifetime: Lifetime? = nil
    ) {
      known.updateValue(Value(bytes: value, version: 0), forKey: key.keyBytes)
      transaction.then.append(.put(key, value, lifetime: lifetime))
    }

    /// Deletes a key at the commit.
    public mutating func delete(_ key: some KeyConvertible) {
      known.updateValue(nil, forKey: key.keyBytes)
      transaction.then.append(.delete(key))
    }

    /// Returns false, and writes nothing, if a key has changed since the draft read it.
    fileprivate func commit() async throws(KVError) -> Bool {
      guard transaction != KVTransaction() else { return true }
      do throws(KVError) {
        return try await keyspace.transaction(transaction).succeeded
      } catch {
        throw transaction.then.isEmpty ? error.withoutEffect : error
      }
    }
  }
}

extension Client {
  private static let longestConflictPause = Duration.milliseconds(200)

  /// Runs `body`, and commits its writes atomically if no key that it has read has changed.
  /// Otherwise runs it again after a random back-off. For cp keyspaces only.
  ///
  ///     try await client.readModifyWrite { draft in
  ///       guard let article = try await draft.get("drafts/7") else { return }
  ///       draft.put("published/7", article.bytes)
  ///       draft.delete("drafts/7")
  ///     }
  ///
  /// `body` can run several times, so it must have no other effects. An attempt can see values that
  /// never existed together, and must not trap on them. Its result or error is then discarded.
  ///
  /// - Parameters:
  ///   - options: The keyspace and other options. Each request has the whole timeout, and no
  ///     attempt starts once the call has run for that long.
  ///   - body: Reads and writes through the draft. If it throws, nothing is written.
  /// - Returns: The result of the attempt that committed.
  /// - Throws: The error of `body`, `aborted` if every attempt had a conflict, or an error of
  ///   `transaction(_:consistency:options:)`. No attempt follows an `unknown` outcome.
  @discardableResult
  public func readModifyWrite<Output>(
    options: Options = Options(), _ body: (inout KVTransaction.Draft) async throws -> Output
  ) async throws -> Output {
    var handle = KeyspaceHandle(client: self, options: options)
    handle.options.includesPending = false
    let deadline = CallDeadline(options)
    var pause = Duration.milliseconds(4)
    repeat {
      var draft = KVTransaction.Draft(handle)
      let result: Result<Output, any Error>
      do {
        result = .success(try await body(&draft))
      } catch {
        // Another call of `body` may have written, and must not be repeated.
        if (error as? KVError)?.outcome == .unknown { throw error }
        result = .failure(error)
        draft.transaction.then = []
      }
      if try await draft.commit() { return try result.get() }
      // If the task is cancelled, the next request fails.
      try? await Task.sleep(for: pause * Double.random(in: 0...1))
      pause = min(pause * 2, Self.longestConflictPause)
    } while deadline.remaining > .zero
    throw KVError(
      .rejected, .aborted,
      "read-modify-write conflict: other clients changed its keys during every attempt; nothing was"
        + " changed; retry, or use a transaction with 'add' for a busy counter")
  }
}

extension KVError {
  /// A read without a response has an unknown outcome, which would suggest a commit here.
  fileprivate var withoutEffect: KVError {
    var error = self
    error.outcome = .rejected
    return error
  }
}
