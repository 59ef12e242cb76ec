/// A client together with the options for one keyspace. Each method calls the `Client` method of
/// the same name with those options. See `Client` for the parameters and errors.
///
///     let carts = client.keyspace("carts")
///     try await carts.put("7", "tea")
public struct KeyspaceHandle: Sendable {
  /// The client that runs the calls. All its handles share its connections.
  public let client: Client
  /// The options of every call. To change them for some calls only, modify a copy of the handle.
  public var options: Options

  /// The name of the keyspace.
  public var name: String { options.keyspace }

  /// Reads the value of a key, or returns `nil` if the key does not exist.
  public func get(
    _ key: some KeyConvertible, consistency: Consistency? = nil
  ) async throws(KVError) -> Value? {
    try await client.get(key, consistency: consistency, options: options)
  }

  /// Reads a key and returns its receipt, siblings and read context along with the value.
  public func find(
    _ key: some KeyConvertible, consistency: Consistency? = nil
  ) async throws(KVError) -> Client.Found {
    try await client.find(key, consistency: consistency, options: options)
  }

  /// Reads several keys, and returns their values in the same order.
  public func multiGet(
    _ keys: [some KeyConvertible], consistency: Consistency? = nil
  ) async throws(KVError) -> [Value?] {
    try await client.multiGet(keys, consistency: consistency, options: options)
  }

  /// Scans a range of keys across all partitions.
  public func scan(
    _ range: ScanRange = .all, descending: Bool = false, keysOnly: Bool = false,
    pageSize: Int = 256, consistency: Consistency? = nil
  ) -> Scan {
    client.scan(
      range, descending: descending, keysOnly: keysOnly, pageSize: pageSize,
      consistency: consistency, options: options)
  }

  /// Sets the value of a key.
  @discardableResult
  public func put(
    _ key: some KeyConvertible, _ value: some KeyConvertible, if condition: Condition = .always,
    context: ReadContext? = nil, timeToLive: Duration? = nil, consistency: Consistency? = nil
  ) async throws(KVError) -> Client.Written {
    try await client.put(
      key, value, if: condition, context: context, timeToLive: timeToLive,
      consistency: consistency, options: options)
  }

  /// Deletes a key.
  @discardableResult
  public func delete(
    _ key: some KeyConvertible, if condition: Condition = .always, context: ReadContext? = nil,
    consistency: Consistency? = nil
  ) async throws(KVError) -> Client.Deleted {
    try await client.delete(
      key, if: condition, context: context, consistency: consistency, options: options)
  }

  /// Sets the value of a key if a condition holds, and otherwise returns `nil`. For cp keyspaces
  /// only.
  public func compareAndSet(
    _ key: some KeyConvertible, expected: Condition, _ value: some KeyConvertible
  ) async throws(KVError) -> Client.Written? {
    try await client.compareAndSet(key, expected: expected, value, options: options)
  }

  /// Adds to a counter in a cp keyspace or a `counter` keyspace.
  @discardableResult
  public func add(
    _ key: some KeyConvertible, _ delta: Int64 = 1,
    within bounds: ClosedRange<Int64> = Int64.min...Int64.max, consistency: Consistency? = nil
  ) async throws(KVError) -> Client.Added {
    try await client.add(key, delta, within: bounds, consistency: consistency, options: options)
  }

  /// Returns a handle for one set. For `set` keyspaces only.
  public func set(_ key: some KeyConvertible, consistency: Consistency? = nil) -> MemberSet {
    client.set(key, consistency: consistency, options: options)
  }

  /// Atomically appends bytes to the value of a key. For cp keyspaces only.
  @discardableResult
  public func append(
    _ key: some KeyConvertible, _ suffix: some KeyConvertible
  ) async throws(KVError) -> Client.Appended {
    try await client.append(key, suffix, options: options)
  }

  /// Atomically adds to a counter, and sets its time to live if it does not expire yet. For cp
  /// keyspaces only.
  @discardableResult
  public func add(
    _ key: some KeyConvertible, _ delta: Int64 = 1,
    within bounds: ClosedRange<Int64> = Int64.min...Int64.max, timeToLive: Duration
  ) async throws(KVError) -> Client.Added {
    try await client.add(key, delta, within: bounds, timeToLive: timeToLive, options: options)
  }

  /// Runs a transaction. For cp keyspaces only.
  @discardableResult
  public func transaction(
    _ transaction: KVTransaction, consistency: Consistency? = nil
  ) async throws(KVError) -> KVTransaction.Response {
    try await client.transaction(transaction, consistency: consistency, options: options)
  }

  /// Runs `then` if all comparisons hold, and the other operations if not. For cp keyspaces only.
  @discardableResult
  public func transaction(
    if comparisons: [KVTransaction.Comparison] = [], then: [KVTransaction.Operation],
    else otherwise: [KVTransaction.Operation] = [], consistency: Consistency? = nil
  ) async throws(KVError) -> KVTransaction.Response {
    try await client.transaction(
      if: comparisons, then: then, else: otherwise, consistency: consistency, options: options)
  }

  /// Reads several keys from one snapshot. For cp keyspaces only.
  public func atomicGet(_ keys: [some KeyConvertible]) async throws(KVError) -> [Value?] {
    try await client.atomicGet(keys, options: options)
  }

  /// Reads a range of keys from one snapshot. For cp keyspaces only.
  public func atomicScan(
    _ range: ScanRange, limit: Int? = nil, descending: Bool = false, keysOnly: Bool = false
  ) async throws(KVError) -> [Entry] {
    try await client.atomicScan(
      range, limit: limit, descending: descending, keysOnly: keysOnly, options: options)
  }

  /// Repeats `body` until its reads and writes commit without a conflict. For cp keyspaces only.
  @discardableResult
  public func readModifyWrite<Output>(
    _ body: (inout KVTransaction.Draft) async throws -> Output
  ) async throws -> Output {
    try await client.readModifyWrite(options: options, body)
  }

  /// Returns when a record expires, or `nil` if the key does not exist.
  public func timeToLive(
    of key: some KeyConvertible, consistency: Consistency? = nil
  ) async throws(KVError) -> Client.TimeToLive? {
    try await client.timeToLive(of: key, consistency: consistency, options: options)
  }

  /// Sets a record's time to live, and returns whether the key exists. For cp keyspaces only.
  @discardableResult
  public func expire(
    _ key: some KeyConvertible, after duration: Duration
  ) async throws(KVError) -> Bool {
    try await client.expire(key, after: duration, options: options)
  }

  /// Makes a record permanent, and returns whether the key exists. For cp keyspaces only.
  @discardableResult
  public func persist(_ key: some KeyConvertible) async throws(KVError) -> Bool {
    try await client.persist(key, options: options)
  }
}

extension Client {
  /// Returns a handle whose calls access one keyspace. No request is sent, so a keyspace that does
  /// not exist is reported by the calls.
  ///
  /// - Parameters:
  ///   - name: The name of the keyspace.
  ///   - options: The other options of the handle's calls. `name` replaces their keyspace.
  /// - Returns: A handle that shares this client's connections.
  public func keyspace(_ name: String, options: Options = Options()) -> KeyspaceHandle {
    var handle = KeyspaceHandle(client: self, options: options)
    handle.options.keyspace = name
    return handle
  }
}
