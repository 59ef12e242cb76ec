internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Reads and writes of records by key.
extension Client {
  /// The result of a put.
  public struct Written: Hashable, Sendable {
    /// The new version of the record. In an ap keyspace, the version of this write. See
    /// `Value.version`.
    public var version: UInt64
    /// Details of how the write was served.
    public var receipt: Receipt

    /// Creates a result, for example in a test double.
    public init(version: UInt64, receipt: Receipt = Receipt()) {
      self.version = version
      self.receipt = receipt
    }
  }

  /// The result of an append.
  public struct Appended: Hashable, Sendable {
    /// The new length of the value, in bytes.
    public var length: Int
    /// The new version of the record.
    public var version: UInt64
    /// Details of how the write was served.
    public var receipt: Receipt

    /// Creates a result, for example in a test double.
    public init(length: Int, version: UInt64, receipt: Receipt = Receipt()) {
      self.length = length
      self.version = version
      self.receipt = receipt
    }
  }

  /// The result of a delete.
  public struct Deleted: Hashable, Sendable {
    /// Whether the record existed. `nil` in an ap keyspace, unless it has counters.
    public var existed: Bool?
    /// Details of how the write was served.
    public var receipt: Receipt

    /// Creates a result, for example in a test double.
    public init(existed: Bool?, receipt: Receipt = Receipt()) {
      self.existed = existed
      self.receipt = receipt
    }
  }

  /// The result of adding to a counter.
  public struct Added: Hashable, Sendable {
    /// The new value of the counter. In an ap keyspace it lacks the increments that have not
    /// reached the coordinator yet, so two calls can return the same value.
    public var value: Int64
    /// The new version of the record.
    public var version: UInt64
    /// Details of how the write was served.
    public var receipt: Receipt

    /// Creates a result, for example in a test double.
    public init(value: Int64, version: UInt64, receipt: Receipt = Receipt()) {
      self.value = value
      self.version = version
      self.receipt = receipt
    }
  }

  /// The result of a read.
  public struct Found: Hashable, Sendable {
    /// The value, or `nil` if the key does not exist. If the key has several concurrent values,
    /// this is the last element of `siblings`.
    public var value: Value?
    /// The values of the key, ordered by version. Only an ap keyspace that keeps siblings can
    /// return more than one. If they do not fit in one response, only the oldest are returned.
    public var siblings: [Value]
    /// The context to pass to a later write, so that the write supersedes the values that this read
    /// found. Pass it even if no value was found. `nil` unless the keyspace is an ap keyspace that
    /// keeps siblings.
    public var context: ReadContext?
    /// Details of how the read was served.
    public var receipt: Receipt

    /// Creates a result, for example in a test double. `siblings` defaults to the value alone.
    public init(
      value: Value?, siblings: [Value]? = nil, context: ReadContext? = nil,
      receipt: Receipt = Receipt()
    ) {
      self.value = value
      self.siblings = siblings ?? value.map { [$0] } ?? []
      self.context = context
      self.receipt = receipt
    }
  }

  /// Reads the value of a key.
  ///
  /// - Parameters:
  ///   - key: The key, 1 to 4,096 bytes.
  ///   - consistency: The consistency level, or `nil` for the keyspace's default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The value, or `nil` if the key does not exist.
  /// - Throws: `KVError`: `conditionFailed` if the key has several siblings, which only `find`
  ///   returns, `invalidArgument` if the keyspace does not support the level, or a common error
  ///   (see `Client`). A failed read is always safe to repeat.
  public func get(
    _ key: some KeyConvertible, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Value? {
    let found = try await find(key, consistency: consistency, options: options)
    return try Self.onlyValue(among: found.siblings, of: key)
  }

  private static func onlyValue(among siblings: [Value], of key: some KeyConvertible)
    throws(KVError) -> Value?
  {
    guard siblings.count > 1 else { return siblings.first }
    throw KVError(siblings: siblings.count, of: key.keyBytes, remedy: "find")
  }

  /// Reads a key and returns its receipt, siblings and read context along with the value.
  ///
  /// - Parameters:
  ///   - key: The key, 1 to 4,096 bytes.
  ///   - consistency: The consistency level, or `nil` for the keyspace's default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The result of the read. Its `value` is `nil` if the key does not exist.
  /// - Throws: `KVError`: `invalidArgument` if the keyspace does not support the level, or a common
  ///   error (see `Client`). A failed read is always safe to repeat.
  public func find(
    _ key: some KeyConvertible, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Found {
    let key = Bytes(key.keyBytes)
    switch await perform(.get(key: key), options.core(consistency)) {
    case .record(let record, let receipt):
      return Found(value: record.map { Value($0) }, receipt: Receipt(receipt))
    case .values(let found, let receipt):
      let siblings = found.values.map { Value($0) }
      return Found(
        value: siblings.last, siblings: siblings,
        context: found.context.isEmpty ? nil : ReadContext(found.context),
        receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    case let outcome: throw KVError(outcome)
    }
  }

  /// Reads several keys.
  ///
  /// The client sends one request to each partition that holds some of the keys. It sends several
  /// if the partition has more than 1,024 of the keys or the response would exceed 3 MiB. At level
  /// `session` in an ap keyspace, it sends one request per key.
  ///
  /// In a cp keyspace, at `linearizable` and `quorum`, the result shows each transaction completely
  /// or not at all. It is not a snapshot, so it can have only the later of two concurrent puts.
  /// `atomicGet` reads a snapshot.
  ///
  /// - Parameters:
  ///   - keys: Up to 16,384 keys.
  ///   - consistency: The consistency level, or `nil` for the keyspace's default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The values in the order of `keys`, with `nil` for a key that does not exist.
  /// - Throws: `KVError`: `conditionFailed` if a key has several siblings, which only `find`
  ///   returns, `invalidArgument` for too many keys or an unsupported level, or a common error (see
  ///   `Client`). A failed read is always safe to repeat.
  public func multiGet(
    _ keys: [some KeyConvertible], consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> [Value?] {
    let outcome = await perform(
      .multiGet(keys: keys.map { Bytes($0.keyBytes) }), options.core(consistency))
    switch outcome {
    case .records(let records, _): return records.map { $0.map { Value($0) } }
    case .valuesOfKeys(let found, _):
      return try zip(keys, found).map { key, found throws(KVError) in
        try Self.onlyValue(among: found.values.map { Value($0) }, of: key)
      }
    default: throw KVError(outcome)
    }
  }

  /// Sets the value of a key.
  ///
  /// In an ap keyspace the client never resends a write whose outcome is unknown, because the retry
  /// would be a separate write.
  ///
  /// - Parameters:
  ///   - key: The key, 1 to 4,096 bytes.
  ///   - value: The value, at most 1 MiB.
  ///   - condition: The condition under which the write takes effect. For cp keyspaces only.
  ///   - context: The context of the read whose siblings this write supersedes. Without a context,
  ///     a keyspace that keeps siblings adds the value as another sibling. For ap keyspaces only.
  ///   - timeToLive: The time until the value expires. With `nil`, the value is permanent, even if
  ///     the previous one was not.
  ///   - consistency: How many replicas must acknowledge the write; `nil` for the keyspace's
  ///     default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The new version and the receipt.
  /// - Throws: `KVError`: `conditionFailed` if the condition does not hold, `aborted` if a saga has
  ///   locked the record, `resourceExhausted` if the key has too many siblings, `invalidArgument`
  ///   if the keyspace's mode does not support an argument, or a common error (see `Client`). If
  ///   the outcome is `unknown`, the write may have taken effect; read the key before repeating it.
  @discardableResult
  public func put(
    _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition = .always,
    context: ReadContext? = nil, timeToLive: Duration? = nil, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Written {
    let key = Bytes(key.keyBytes)
    var core = options.core(consistency)
    core.context = context.map { Bytes($0.bytes) }
    core.timeToLive = timeToLive.map { TimeAmount($0) }
    let outcome = await perform(
      .mutate(key: key, .put(value: Bytes(value.keyBytes), condition: condition.core)), core)
    switch outcome {
    case .applied(.written(let version), let receipt):
      return Written(version: version.rawValue, receipt: Receipt(receipt))
    case .stored(let receipt):
      return Written(
        version: receipt.version.time.rawValue,
        receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    default: throw KVError(outcome)
    }
  }

  /// Deletes a key.
  ///
  /// - Parameters:
  ///   - key: The key, 1 to 4,096 bytes.
  ///   - condition: The condition under which the delete takes effect. For cp keyspaces only.
  ///   - context: The context of the read whose values are to be deleted. For ap keyspaces only. A
  ///     keyspace that keeps siblings requires it, because the delete would otherwise remove
  ///     nothing.
  ///   - consistency: How many replicas must acknowledge the write; `nil` for the keyspace's
  ///     default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The receipt and, in a cp keyspace, whether the record existed.
  /// - Throws: `KVError`: `conditionFailed` if the condition does not hold, `aborted` if a saga has
  ///   locked the record, `invalidArgument` for a missing context or an argument that the mode does
  ///   not support, or a common error (see `Client`). If the outcome is `unknown`, the delete may
  ///   have taken effect.
  @discardableResult
  public func delete(
    _ key: some KeyConvertible, if condition: Condition = .always, context: ReadContext? = nil,
    consistency: Consistency? = nil, options: Options = Options()
  ) async throws(KVError) -> Deleted {
    let key = Bytes(key.keyBytes)
    var core = options.core(consistency)
    core.context = context.map { Bytes($0.bytes) }
    switch await perform(.mutate(key: key, .delete(condition: condition.core)), core) {
    case .applied(.deleted(let existed, _), let receipt):
      return Deleted(existed: existed, receipt: Receipt(receipt))
    case .stored(let receipt):
      return Deleted(
        existed: receipt.result.map { $0 != 0 },
        receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    case let outcome: throw KVError(outcome)
    }
  }

  /// Sets the value of a key if a condition holds. For cp keyspaces only.
  ///
  /// - Parameters:
  ///   - key: The key, 1 to 4,096 bytes.
  ///   - expected: The condition that the current record must meet.
  ///   - value: The new value, at most 1 MiB.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The new version and the receipt, or `nil` if the condition did not hold and nothing
  ///   was changed.
  /// - Throws: `KVError`: `aborted` if a saga has locked the record, `invalidArgument` for a
  ///   condition in an ap keyspace, or a common error (see `Client`). If the outcome is `unknown`,
  ///   the write may have taken effect; read the key to find out.
  public func compareAndSet(
    _ key: some KeyConvertible, expected: Condition, _ value: some KeyConvertible,
    options: Options = Options()
  ) async throws(KVError) -> Written? {
    do {
      return try await put(key, value, if: expected, options: options)
    } catch {
      guard error.kind == .conditionFailed, error.outcome == .rejected else { throw error }
      return nil
    }
  }

  /// Adds to a counter, which reads return as decimal text. For cp keyspaces, in which it is
  /// atomic, and for ap keyspaces with the conflict policy `counter`.
  ///
  /// - Parameters:
  ///   - key: The key of the counter. A key that does not exist counts as 0.
  ///   - delta: The amount to add, which may be negative.
  ///   - bounds: The range in which the counter's new value must lie. For cp keyspaces only.
  ///   - consistency: How many replicas must acknowledge the write; `nil` for the keyspace's
  ///     default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The counter's new value, the new version and the receipt.
  /// - Throws: `KVError`: `outOfRange` if the new value would be outside `bounds` or the current
  ///   value is not an integer, `aborted` if a saga has locked the record, `invalidArgument` in
  ///   another ap keyspace, or a common error (see `Client`). If the outcome is `unknown`,
  ///   repeating the call may add twice.
  @discardableResult
  public func add(
    _ key: some KeyConvertible, _ delta: Int64 = 1,
    within bounds: ClosedRange<Int64> = Int64.min...Int64.max, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Added {
    try await add(Bytes(key.keyBytes), delta, bounds, options.core(consistency))
  }

  func add(
    _ key: Bytes, _ delta: Int64, _ bounds: ClosedRange<Int64>, _ options: CallOptions
  ) async throws(KVError) -> Added {
    let outcome = await perform(
      .mutate(key: key, .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound)),
      options)
    if case .stored(let receipt) = outcome, let value: Int64 = receipt.result {
      return Added(
        value: value, version: receipt.version.time.rawValue,
        receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    }
    guard case .applied(.added(let value, let version), let receipt) = outcome else {
      throw KVError(outcome)
    }
    return Added(value: value, version: version.rawValue, receipt: Receipt(receipt))
  }

  /// Atomically appends bytes to the value of a key. For cp keyspaces only.
  ///
  /// - Parameters:
  ///   - key: The key. A key that does not exist counts as an empty value.
  ///   - suffix: The bytes to append.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: The new length, the new version and the receipt.
  /// - Throws: `KVError`: `outOfRange` if the value would exceed 1 MiB (nothing is changed),
  ///   `aborted` if a saga has locked the record, `invalidArgument` in an ap keyspace, or a common
  ///   error (see `Client`). If the outcome is `unknown`, repeating the call may append twice.
  @discardableResult
  public func append(
    _ key: some KeyConvertible, _ suffix: some KeyConvertible, options: Options = Options()
  ) async throws(KVError) -> Appended {
    let outcome = await perform(
      .mutate(key: Bytes(key.keyBytes), .append(suffix: Bytes(suffix.keyBytes))), options.core())
    guard case .applied(.appended(let length, let version), let receipt) = outcome else {
      throw KVError(outcome)
    }
    return Appended(
      length: Int(length), version: version.rawValue, receipt: Receipt(receipt))
  }
}

/// A type that can be used as a key or a value, such as `String` or `[UInt8]`.
public protocol KeyConvertible: Sendable {
  /// The bytes to store.
  var keyBytes: [UInt8] { get }
}

extension String: KeyConvertible {
  /// The UTF-8 encoding of the string.
  public var keyBytes: [UInt8] { Array(utf8) }
}

extension [UInt8]: KeyConvertible {
  /// The array itself.
  public var keyBytes: [UInt8] { self }
}
