internal import KVBase
internal import KVClientCore
internal import KVWire

/// The range of keys that a scan covers.
public struct ScanRange: Hashable, Sendable {
  package var from: [UInt8]
  package var to: [UInt8]?

  /// The range of all keys in the keyspace.
  public static var all: ScanRange { ScanRange(from: [], to: nil) }

  /// Creates the range of all keys that start with a prefix.
  ///
  /// - Parameter prefix: The prefix. An empty prefix matches every key.
  /// - Returns: A range to pass to `Client.scan`.
  public static func prefix(_ prefix: some KeyConvertible) -> ScanRange {
    let bytes = Bytes(prefix.keyBytes)
    return ScanRange(from: bytes.array, to: KeyOrder.end(ofPrefix: bytes)?.array)
  }

  /// Creates the range `from` ≤ key < `to`. Keys are compared bytewise.
  ///
  /// - Parameters:
  ///   - from: The inclusive lower bound.
  ///   - to: The exclusive upper bound, or `nil` for no upper bound.
  /// - Returns: A range to pass to `Client.scan`.
  public static func keys(
    from: some KeyConvertible, to: (some KeyConvertible)? = String?.none
  ) -> ScanRange {
    ScanRange(from: from.keyBytes, to: to?.keyBytes)
  }
}

/// An asynchronous sequence of the records in a key range, in key order.
///
/// Pages are fetched on demand, so a scan is not a snapshot. A record that changes during the scan
/// may be returned with its old or its new value. No key is returned twice.
///
/// An iterator reads ahead. Between pages it holds at most one response per partition, which is
/// 1 MiB or a single key. A write made during the iteration may therefore not be returned, even if
/// the iterator has not reached its key yet.
public struct Scan: AsyncSequence, Sendable {
  /// A key and its value.
  public typealias Element = Entry
  /// The error thrown when a page cannot be fetched.
  public typealias Failure = KVError

  let client: Client
  let query: ScanQuery
  let options: CallOptions
  var allowsSiblings = false

  /// The same scan for a caller that reads `Entry.siblings`. Any other scan of values throws
  /// `conditionFailed` at a key that has several siblings.
  public var withSiblings: Scan {
    Scan(client: client, query: query, options: options, allowsSiblings: true)
  }

  /// Creates an iterator. No request is sent until `next()` is called.
  ///
  /// - Returns: An iterator positioned before the first record.
  public func makeAsyncIterator() -> Iterator { Iterator(scan: self) }

  /// An iterator that fetches the pages of a scan as they are needed.
  public struct Iterator: AsyncIteratorProtocol {
    let scan: Scan
    private var page: [Entry] = []
    private var position = 0
    private var query: ScanQuery
    private var isLast = false

    init(scan: Scan) {
      self.scan = scan
      query = scan.query
    }

    /// Advances to the next record, fetching a page if necessary.
    ///
    /// - Returns: The next record, or `nil` after the last record.
    /// - Throws: `KVError`: `invalidArgument` if the page size, a bound or the consistency level is
    ///   invalid, or a common error (see `Client`). After such an error the iterator keeps its
    ///   position, so calling this method again retries the page. After `conditionFailed` for a key
    ///   with siblings (see `Scan.withSiblings`), it continues with the next key.
    public mutating func next() async throws(KVError) -> Entry? {
      while position == page.count {
        if isLast { return nil }
        try await fetch()
      }
      position += 1
      let entry = page[position - 1]
      guard entry.siblings.count == 1 || scan.allowsSiblings || query.keysOnly else {
        throw KVError(siblings: entry.siblings.count, of: entry.key, remedy: "Scan.withSiblings")
      }
      return entry
    }

    /// Advances to the next record, like `next()`.
    ///
    /// - Parameter actor: The actor to which the caller is isolated, if any.
    /// - Returns: The next record, or `nil` after the last record.
    /// - Throws: The same errors as `next()`.
    public mutating func next(
      isolation actor: isolated (any Actor)?
    ) async throws(KVError) -> Entry? {
      try await next()
    }

    private mutating func fetch() async throws(KVError) {
      let outcome = await scan.client.perform(.scan(query), scan.options)
      switch outcome {
      case .page(let fetched): page = fetched.records.map { Entry($0) }
      case .keyPage(let fetched): page = fetched.records.compactMap { Entry($0) }
      default: throw KVError(outcome)
      }
      position = 0
      query.advance(past: outcome)
      isLast = query.token == nil
    }
  }
}

extension Client {
  /// Scans a range of keys across all partitions.
  ///
  ///     for try await entry in client.scan(.prefix("user/")) { … }
  ///
  /// - Parameters:
  ///   - range: The keys to scan.
  ///   - descending: Whether to return the records in descending key order.
  ///   - keysOnly: Whether to omit the values.
  ///   - pageSize: The number of records per page, 1 to 1,024. A long scan reads further ahead.
  ///   - consistency: The consistency level, or `nil` for the keyspace's default. An ap keyspace
  ///     does not support scans at level `session`.
  ///   - options: The keyspace and other options. The timeout applies to each page.
  /// - Returns: A lazy sequence of the records. Errors are thrown during iteration.
  public func scan(
    _ range: ScanRange = .all, descending: Bool = false, keysOnly: Bool = false,
    pageSize: Int = 256, consistency: Consistency? = nil, options: Options = Options()
  ) -> Scan {
    let query = ScanQuery(
      from: Bytes(range.from), to: range.to.map { Bytes($0) }, descending: descending,
      keysOnly: keysOnly, limit: pageSize)
    return Scan(client: self, query: query, options: options.core(consistency))
  }
}
