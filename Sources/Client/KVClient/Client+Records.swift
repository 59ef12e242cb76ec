internal import KVBase
package import KVClientCore
internal import KVCommand
internal import KVWire

/// Reads and writes of single records, and of several by their keys.
extension Client {
  /// What a write did.
  public struct Written: Hashable, Sendable {
    /// The record's version from now on; in an ap keyspace that of this write. As `Value.version`.
    public var version: UInt64
    /// How it was written.
    public var receipt: Receipt
  }

  /// What an append did.
  public struct Appended: Hashable, Sendable {
    /// Bytes of the value from now on.
    public var length: Int
    /// The record's version from now on.
    public var version: UInt64
    /// How it was written.
    public var receipt: Receipt
  }

  /// What a delete did.
  public struct Deleted: Hashable, Sendable {
    /// Whether there was a record; `nil` in an ap keyspace, which does not look.
    public var existed: Bool?
    /// How it was written.
    public var receipt: Receipt
  }

  /// What an addition did.
  public struct Added: Hashable, Sendable {
    /// The counter from now on.
    public var value: Int64
    /// The record's version from now on.
    public var version: UInt64
    /// How it was written.
    public var receipt: Receipt
  }

  /// What a read found.
  public struct Found: Hashable, Sendable {
    /// `nil`: there is no such record. Of siblings, the one with the latest version.
    public var value: Value?
    /// All values of the key by version: several only in an ap keyspace that keeps siblings.
    public var siblings: [Value]
    /// In an ap keyspace: for the write that is to supersede what was found, also where that is
    /// nothing. Else `nil`.
    public var context: ReadContext?
    /// How it was read.
    public var receipt: Receipt
  }

  /// The value of `key`; `nil` where there is none. Without `consistency`, at the level that is the
  /// keyspace's default.
  public func get(
    _ key: some KeyConvertible, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Value? {
    try await find(key, consistency: consistency, options: options).value
  }

  /// The value of `key`, with how it was read, and in an ap keyspace with its siblings.
  public func find(
    _ key: some KeyConvertible, consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> Found {
    let key = Bytes(key.keyBytes)
    switch await perform(.get(key: key), options.core(consistency)) {
    case .record(let record, let receipt):
      let value = record.map { Value($0) }
      return Found(
        value: value, siblings: value.map { [$0] } ?? [], context: nil, receipt: Receipt(receipt))
    case .values(let found, let receipt):
      let siblings = found.values.map { Value($0) }
      return Found(
        value: siblings.last, siblings: siblings,
        context: found.context.isEmpty ? nil : ReadContext(found.context),
        receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    case let outcome: throw KVError(outcome)
    }
  }

  /// The values of `keys`, in their order. Keys of one partition are read from one snapshot; over
  /// several partitions there is none. Of siblings, those with the latest version: `find` gives
  /// all.
  public func multiGet(
    _ keys: [some KeyConvertible], consistency: Consistency? = nil,
    options: Options = Options()
  ) async throws(KVError) -> [Value?] {
    let outcome = await perform(
      .multiGet(keys: keys.map { Bytes($0.keyBytes) }), options.core(consistency))
    switch outcome {
    case .records(let records, _): return records.map { $0.map { Value($0) } }
    case .valuesOfKeys(let found, _): return found.map { $0.values.last.map { Value($0) } }
    default: throw KVError(outcome)
    }
  }

  /// Sets `key` to `value`. Throws `conditionFailed` where the condition does not hold.
  ///
  /// In an ap keyspace a write that fails as `unknown` is never sent again by the client: that
  /// would be another write.
  /// - Parameters:
  ///   - condition: in cp keyspaces only.
  ///   - context: of the read whose siblings this write supersedes; without it none are, and where
  ///     the keyspace keeps siblings the value is one more. In ap keyspaces only.
  ///   - timeToLive: how long the value lives, by the clocks of the replicas; `nil`: until it is
  ///     deleted. In ap keyspaces only.
  ///   - consistency: how many replicas it waits for; `nil`: as the keyspace is set up.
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

  /// Deletes `key`, and says whether there was a record. Throws `conditionFailed` where the
  /// condition does not hold. The parameters are those of `put`. An ap keyspace that keeps siblings
  /// refuses a delete without a context, which would delete nothing.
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
        existed: nil, receipt: Receipt(receipt, keyspace: options.keyspace, key: key))
    case let outcome: throw KVError(outcome)
    }
  }

  /// Sets `key` to `value` where `expected` holds. `nil`: it did not, and nothing was changed.
  /// In cp keyspaces only, as `add` and `append`.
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

  /// Adds `delta` to the counter at `key`, which begins at 0; the answer has the sum.
  /// Throws `outOfRange` where the sum would leave `bounds` or the record is no integer.
  @discardableResult
  public func add(
    _ key: some KeyConvertible, _ delta: Int64 = 1,
    within bounds: ClosedRange<Int64> = Int64.min...Int64.max, options: Options = Options()
  ) async throws(KVError) -> Added {
    let outcome = await perform(
      .mutate(
        key: Bytes(key.keyBytes),
        .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound)),
      options.core())
    guard case .applied(.added(let value, let version), let receipt) = outcome else {
      throw KVError(outcome)
    }
    return Added(value: value, version: version.rawValue, receipt: Receipt(receipt))
  }

  /// Puts `suffix` after the end of the value of `key`, which begins empty; the answer has the new
  /// length. Throws `outOfRange`, and nothing is changed, where the value would become longer than
  /// 1 MiB.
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

/// What can be a key or a value: text, or bytes.
public protocol KeyConvertible: Sendable {
  /// The bytes as they are stored.
  var keyBytes: [UInt8] { get }
}

extension String: KeyConvertible {
  /// The text in UTF-8.
  public var keyBytes: [UInt8] { Array(utf8) }
}

extension [UInt8]: KeyConvertible {
  /// The bytes themselves.
  public var keyBytes: [UInt8] { self }
}

extension KVError {
  /// The error that an outcome other than the wanted one is.
  package init(_ outcome: KVClientCore.Outcome) {
    switch outcome {
    case .rejected(let failure): self.init(.rejected, failure)
    case .unknown(let failure): self.init(.unknown, failure)
    case .applied(let result, _): self.init(result)
    case .record, .records, .page, .stored, .values, .valuesOfKeys, .keyPage, .sessionsEnded, .map,
      .status, .health, .repair:
      self.init(.unknown, .internal, "the answer does not fit the request")
    }
  }

  private init(_ result: CommandResult) {
    switch result.conclusion {
    case .conditionFailed(let current):
      let found =
        current.rawValue == 0 ? "there is no record" : "the record's version is \(current)"
      self.init(
        .rejected, .conditionFailed, "the condition does not hold: \(found)",
        currentVersion: current.rawValue)
    case .outOfRange(let reason): self.init(.rejected, .outOfRange, reason)
    case .keyspaceDropped: self.init(.rejected, .notFound, "the keyspace was dropped")
    case .refused(let reason): self.init(.rejected, .aborted, reason)
    case .effective, .sessionRefused, .misuse, .other: self.init(ofMap: result)
    }
  }

  private init(ofMap result: CommandResult) {
    switch result {
    case .keyspaceExists(let descriptor):
      self.init(.rejected, .alreadyExists, "the keyspace '\(descriptor.name)' exists already")
    case .noSuchKeyspace: self.init(.rejected, .notFound, "there is no such keyspace")
    case .tooManyKeyspaces:
      self.init(
        .rejected, .resourceExhausted,
        "there are \(Limits.keyspaces) keyspaces already, or too many were ever dropped")
    case .invalidName:
      self.init(.rejected, .invalidArgument, "that is no name for a keyspace")
    default:
      self.init(.unknown, .internal, "the answer '\(result)' does not fit the request")
    }
  }
}
