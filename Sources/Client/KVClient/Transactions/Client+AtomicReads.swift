package import KVBase
package import KVClientCore
package import KVCommand

/// Reads of one snapshot of a cp keyspace. Each is a transaction without writes, so it throws the
/// errors of `transaction(_:consistency:options:)`, and is always safe to repeat. Across
/// partitions, it briefly delays the writers of its keys.
extension Client {
  /// Reads up to 128 keys from one snapshot.
  ///
  /// - Returns: The values in the order of `keys`, with `nil` for a key that does not exist.
  public func atomicGet(
    _ keys: [some KeyConvertible], options: Options = Options()
  ) async throws(KVError) -> [Value?] {
    guard !keys.isEmpty else { return [] }
    let found = try await readAtomically(keys.map { Bytes($0.keyBytes) }, options.core())
    return found.records.map { $0.map { Value($0) } }
  }

  /// Reads a range of keys from one snapshot.
  ///
  /// With a `limit` of 1 to 1,024, the call returns the first records. Without one, it returns the
  /// whole range, or throws `resourceExhausted` if that has more than 1,024 records. In a
  /// cluster of more than 256 partitions, the range needs a hash tag or a pinned keyspace.
  public func atomicScan(
    _ range: ScanRange, limit: Int? = nil, descending: Bool = false, keysOnly: Bool = false,
    options: Options = Options()
  ) async throws(KVError) -> [Entry] {
    let query = ScanQuery(
      from: range.core.from, to: range.core.to, descending: descending, keysOnly: keysOnly)
    return try await readAtomically(query, limit: limit, options.core()).records.map { Entry($0) }
  }

  /// Also returns the outcome of the transaction, for its receipt.
  package func readAtomically(
    _ keys: [Bytes], _ options: CallOptions
  ) async throws(KVError) -> (records: [Record?], outcome: Outcome) {
    guard keys.count <= TransactionLimits.operations else {
      throw KVError(
        .rejected, .invalidArgument,
        "too many keys in an atomic read: \(keys.count) (limit \(TransactionLimits.operations))")
    }
    let outcome = await perform(.transaction(Transaction(then: keys.map { .get($0) })), options)
    guard case .applied(.transaction(let result), _) = outcome else { throw KVError(outcome) }
    var records: [Record?] = []
    for case .record(let record) in result.results ?? [] { records.append(record) }
    guard records.count == keys.count else { throw KVError(outcome) }
    return (records, outcome)
  }

  /// `limit` replaces the query's page size.
  package func readAtomically(
    _ query: ScanQuery, limit: Int?, _ options: CallOptions
  ) async throws(KVError) -> (records: [ScannedRecord], more: Bool) {
    guard query.token == nil else {
      throw KVError(.rejected, .invalidArgument, "an atomic scan has one page, and takes no token")
    }
    let range = TransactionOperation.range(
      KeyRange(from: query.from, to: query.to), limit: limit ?? Limits.pageRecords,
      descending: query.descending, keysOnly: query.keysOnly)
    let outcome = await perform(.transaction(Transaction(then: [range])), options)
    guard case .applied(.transaction(let result), _) = outcome,
      case .page(let records, let more)? = result.results?.first
    else { throw KVError(outcome) }
    guard more, limit == nil else { return (records, more) }
    var error = KVError(
      .rejected, .resourceExhausted,
      "range too large for an atomic scan: it has more than \(Limits.pageRecords) records; narrow"
        + " it, or set a limit to read only its first records")
    error.isAtFixedLimit = true
    throw error
  }
}
