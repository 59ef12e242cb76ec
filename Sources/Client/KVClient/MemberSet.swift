package import KVBase
package import KVClientCore
internal import KVCommand
internal import KVLeaderless
internal import KVWire

/// One set in an ap keyspace with the conflict policy `set`.
///
///     let cart = client.keyspace("carts").set("7")
///     try await cart.insert("tea")
///     for try await item in cart.members { print(item.text ?? "") }
///
/// Both sides of a network partition can change a set. A removal removes only the additions that a
/// read at its consistency level finds, so a concurrent addition survives. The cost of a write does
/// not depend on the size of the set.
///
/// The key must not contain a zero byte. The key and a member have at most 4,095 bytes together.
/// Each call throws `KVError`: `invalidArgument` in another keyspace, or a common error (see
/// `Client`). If the outcome of a write is `unknown`, it may have taken effect.
public struct MemberSet: Sendable {
  /// The removals that `removeAll` has in flight.
  private static let removalsAtOnce: Int = 256

  private let client: Client
  private let key: Bytes
  private let options: CallOptions

  package init(_ key: Bytes, _ client: Client, _ options: CallOptions) {
    var options: CallOptions = options
    options.set = key
    self.client = client
    self.key = key
    self.options = options
  }

  /// Adds a member, even if it is present, so that it survives a concurrent removal.
  ///
  /// - Parameters:
  ///   - member: The member, which may be empty.
  ///   - timeToLive: The time until the member expires. With `nil`, the member is permanent.
  /// - Returns: Whether the member was absent before.
  /// - Throws: `KVError`, as described on this type.
  @discardableResult
  public func insert(
    _ member: some KeyConvertible, timeToLive: Duration? = nil
  ) async throws(KVError) -> Bool {
    var options: CallOptions = options
    options.timeToLive = timeToLive.map { TimeAmount($0) }
    return try await !write(member, .put(value: Bytes(), condition: .always), options)
  }

  /// Removes a member.
  ///
  /// - Parameter member: The member.
  /// - Returns: Whether the member was present before.
  /// - Throws: `KVError`, as described on this type.
  @discardableResult
  public func remove(_ member: some KeyConvertible) async throws(KVError) -> Bool {
    try await write(member, .delete(condition: .always), options)
  }

  /// Returns whether the write has found the member.
  private func write(
    _ member: some KeyConvertible, _ mutation: KeyMutation, _ options: CallOptions
  ) async throws(KVError) -> Bool {
    let outcome: Outcome = try await client.perform(
      .mutate(key: row(of: member), mutation), options)
    guard case .stored(let receipt) = outcome else { throw KVError(outcome) }
    return receipt.result == 1
  }

  private func row(of member: some KeyConvertible) throws(KVError) -> Bytes {
    let bytes = Bytes(member.keyBytes)
    if let problem: String = SetRow.problem(withSet: key, memberBytes: bytes.count) {
      throw KVError(.rejected, .invalidArgument, problem)
    }
    return SetRow.key(of: bytes, in: key)
  }

  /// Tests whether a member is present.
  ///
  /// - Parameter member: The member.
  /// - Returns: Whether the member is present.
  /// - Throws: `KVError`, as described on this type.
  public func contains(_ member: some KeyConvertible) async throws(KVError) -> Bool {
    let outcome: Outcome = try await client.perform(.get(key: row(of: member)), options)
    guard case .values(let found, _) = outcome else { throw KVError(outcome) }
    return !found.values.isEmpty
  }

  /// The members in bytewise order, which one partition serves page by page. They are not a
  /// snapshot, and the level `session` is not supported.
  public var members: AsyncMapSequence<Scan, Value> {
    let query = ScanQuery(
      prefix: SetRow.prefix(of: key), keysOnly: true, limit: Limits.pageRecords)
    return Scan(client: client, query: query, options: options).map(\.value)
  }

  /// Counts the members, in a time that grows with their number.
  ///
  /// - Returns: The number of members.
  /// - Throws: `KVError`, as described on this type.
  public func count() async throws(KVError) -> Int {
    var pages = ScanPages(keysWithPrefix: SetRow.prefix(of: key), client, options)
    var count: Int = 0
    while let page: Outcome = try await pages.next() { count += page.countedKeys ?? 0 }
    return count
  }

  /// Removes each member that a listing finds. It is not atomic.
  ///
  /// - Returns: The number of removed members.
  /// - Throws: `KVError`, as described on this type. Some members may have been removed by then.
  @discardableResult
  public func removeAll() async throws(KVError) -> Int {
    var pages = ScanPages(keysWithPrefix: SetRow.prefix(of: key), client, options)
    let deletion = BulkDeletion(ofSetRows: client, options)
    var count: Int = 0
    while let rows: [Bytes] = try await pages.next()?.scannedKeys {
      let report: BulkDeletion.Report = await deletion.delete(
        rows, atOnce: Self.removalsAtOnce, within: .passes(1))
      if let failure: KVError = report.failure { throw failure }
      count += report.deleted
    }
    return count
  }
}

extension Client {
  /// Returns a handle for one set. No request is sent, and a set without members needs no storage.
  ///
  /// - Parameters:
  ///   - key: The key of the set.
  ///   - consistency: The consistency level of the handle's calls, or `nil` for the keyspace's
  ///     default.
  ///   - options: The keyspace, timeout and other options.
  /// - Returns: A handle that shares this client's connections.
  public func set(
    _ key: some KeyConvertible, consistency: Consistency? = nil, options: Options = Options()
  ) -> MemberSet {
    MemberSet(Bytes(key.keyBytes), self, options.core(consistency))
  }
}
