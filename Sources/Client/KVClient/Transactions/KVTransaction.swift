internal import KVBase
internal import KVClientCore
package import KVCommand

/// Comparisons and two lists of operations, which run atomically in a cp keyspace. If all
/// comparisons hold, the `then` operations run. Otherwise the `otherwise` operations run.
///
///     let transfer = KVTransaction(
///       if: [.number("{bank}/al", .greaterOrEqual, 30)],
///       then: [.add("{bank}/al", -30), .add("{bank}/bo", 30)],
///       else: [.get("{bank}/al")])
///     let response = try await client.transaction(transfer)
///
/// The keys can be in any partitions, but a transaction is cheaper if they share a hash tag. Each
/// operation sees the writes of the operations before it. The arguments are validated when the
/// transaction is run.
public struct KVTransaction: Hashable, Sendable {
  /// The conditions that select the branch. Up to 128.
  public var comparisons: [Comparison]
  /// The operations that run if all comparisons hold. Up to 128.
  public var then: [Operation]
  /// The operations that run if a comparison does not hold. Up to 128.
  public var otherwise: [Operation]

  /// Creates a transaction.
  ///
  /// - Parameters:
  ///   - comparisons: The conditions that select the branch.
  ///   - then: The operations that run if all comparisons hold, or if there are none.
  ///   - otherwise: The operations that run if a comparison does not hold.
  public init(
    if comparisons: [Comparison] = [], then: [Operation] = [], else otherwise: [Operation] = []
  ) {
    self.comparisons = comparisons
    self.then = then
    self.otherwise = otherwise
  }

  package var core: Transaction {
    Transaction(
      comparisons: comparisons.map(\.core), then: then.map(\.core), otherwise: otherwise.map(\.core)
    )
  }

  /// How a comparison relates the record, on the left, to the constant, on the right.
  public enum Relation: Hashable, Sendable {
    /// `==`
    case equal
    /// `!=`
    case notEqual
    /// `<`
    case less
    /// `<=`
    case lessOrEqual
    /// `>`
    case greater
    /// `>=`
    case greaterOrEqual

    fileprivate var core: KVCommand.Comparison.Relation {
      switch self {
      case .equal: .equal
      case .notEqual: .notEqual
      case .less: .less
      case .lessOrEqual: .lessOrEqual
      case .greater: .greater
      case .greaterOrEqual: .greaterOrEqual
      }
    }
  }

  /// A condition on one record.
  public struct Comparison: Hashable, Sendable {
    package var core: KVCommand.Comparison

    package init(_ core: KVCommand.Comparison) { self.core = core }

    /// Holds if the key exists.
    public static func present(_ key: some KeyConvertible) -> Self { version(key, .notEqual, 0) }

    /// Holds if the key does not exist.
    public static func absent(_ key: some KeyConvertible) -> Self { version(key, .equal, 0) }

    /// Compares the record's version. A key that does not exist has version 0.
    public static func version(
      _ key: some KeyConvertible, _ relation: Relation, _ version: UInt64
    ) -> Self {
      Self(.init(Bytes(key.keyBytes), relation.core, .version(LogIndex(version))))
    }

    /// Compares the record's value bytewise. If the key does not exist, only `notEqual` holds.
    public static func value(
      _ key: some KeyConvertible, _ relation: Relation, _ value: some KeyConvertible
    ) -> Self {
      Self(.init(Bytes(key.keyBytes), relation.core, .value(Bytes(value.keyBytes))))
    }

    /// Compares the value, as a decimal number, with an integer. A key that does not exist counts
    /// as 0. A value that is not a number equals no number, and ordering it makes the transaction
    /// throw `conditionFailed`.
    public static func number(
      _ key: some KeyConvertible, _ relation: Relation, _ number: Int64
    ) -> Self {
      Self(.init(Bytes(key.keyBytes), relation.core, .number(number)))
    }

    /// Like `number`, for an exact decimal number such as `"59.95"` or `"1e30"`. If the key does
    /// not exist, only `notEqual` holds. It needs cluster version 6.
    public static func decimal(
      _ key: some KeyConvertible, _ relation: Relation, _ number: String
    ) -> Self {
      Self(.init(Bytes(key.keyBytes), relation.core, .decimal(Bytes(number))))
    }
  }

  /// How long a record exists after a write.
  public struct Lifetime: Hashable, Sendable {
    package var core: KVCommand.Lifetime

    package init(_ core: KVCommand.Lifetime) { self.core = core }

    /// The record does not expire.
    public static var permanent: Self { Self(.permanent) }

    /// The record keeps its time to live or its lease.
    public static var keep: Self { Self(.keep) }

    /// The record expires after `duration`, which is rounded up to whole milliseconds.
    public static func timeToLive(_ duration: Duration) -> Self {
      Self(.timeToLive(milliseconds: TimeAmount(duration).millisecondsRoundedUp))
    }

    /// The record expires at a time of the nodes' wall clocks, in milliseconds since 1970. Unlike a
    /// time to live, an outage or a restore does not delay it. It needs cluster version 6.
    public static func until(unixMilliseconds: UInt64) -> Self {
      Self(.until(wallMilliseconds: unixMilliseconds))
    }

    /// The record expires after `duration`, unless it already has a time to live or a lease.
    public static func timeToLiveIfNone(_ duration: Duration) -> Self {
      Self(.timeToLiveIfNone(milliseconds: TimeAmount(duration).millisecondsRoundedUp))
    }
  }

  /// A read or a write. If a write fails, the call throws and the transaction has no effect.
  public struct Operation: Hashable, Sendable {
    package var core: TransactionOperation

    package init(_ core: TransactionOperation) { self.core = core }

    private init(_ key: some KeyConvertible, _ mutation: KeyMutation, _ lifetime: Lifetime?) {
      core = .mutate(Bytes(key.keyBytes), mutation, lifetime?.core ?? .standard)
    }

    /// Reads a key. The result has `value` and `timeToLive`.
    public static func get(_ key: some KeyConvertible) -> Self { Self(.get(Bytes(key.keyBytes))) }

    /// Reads up to `limit` records of a range in key order. The result has `entries` and `hasMore`.
    /// It uses every partition, unless the keyspace is pinned or both bounds share a hash tag.
    public static func range(
      _ range: ScanRange, limit: Int = 256, descending: Bool = false, keysOnly: Bool = false
    ) -> Self {
      Self(.range(range.core, limit: limit, descending: descending, keysOnly: keysOnly))
    }

    /// Sets the value of a key. Without a `lifetime`, the record becomes permanent.
    public static func put(
      _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition = .always,
      lifetime: Lifetime? = nil
    ) -> Self {
      Self(key, .put(value: Bytes(value.keyBytes), condition: condition.core), lifetime)
    }

    /// Deletes a key. The result's `count` is 1 if the key existed.
    public static func delete(_ key: some KeyConvertible, if condition: Condition = .always) -> Self
    {
      Self(key, .delete(condition: condition.core), nil)
    }

    /// Deletes the keys of a range, such as `.prefix("{cart7}/")`. The result has their `count`.
    public static func deleteRange(_ range: ScanRange) -> Self { Self(.deleteRange(range.core)) }

    /// Adds to a counter, whose new value must lie in `bounds`. The result has the `sum`. Without a
    /// `lifetime`, the record keeps its own.
    public static func add(
      _ key: some KeyConvertible, _ delta: Int64 = 1,
      within bounds: ClosedRange<Int64> = Int64.min...Int64.max, lifetime: Lifetime? = nil
    ) -> Self {
      Self(
        key, .add(delta: delta, minimum: bounds.lowerBound, maximum: bounds.upperBound), lifetime)
    }

    /// Appends to a value. The result has the new `length`. Without a `lifetime`, the record keeps
    /// its own.
    public static func append(
      _ key: some KeyConvertible, _ suffix: some KeyConvertible, lifetime: Lifetime? = nil
    ) -> Self {
      Self(key, .append(suffix: Bytes(suffix.keyBytes)), lifetime)
    }

    /// Changes a record's lifetime, but not its value or version. The result's `count` is 1 if the
    /// key exists.
    public static func setLifetime(_ key: some KeyConvertible, _ lifetime: Lifetime) -> Self {
      Self(.setLifetime(Bytes(key.keyBytes), lifetime.core))
    }

    /// Sets a record's time to live. See `setLifetime`.
    public static func expire(_ key: some KeyConvertible, after duration: Duration) -> Self {
      setLifetime(key, .timeToLive(duration))
    }

    /// Makes a record permanent. See `setLifetime`.
    public static func persist(_ key: some KeyConvertible) -> Self { setLifetime(key, .permanent) }
  }
}

extension ScanRange {
  var core: KeyRange { KeyRange(from: Bytes(from), to: to.map { Bytes($0) }) }
}
