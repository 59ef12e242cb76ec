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
/// Pages are fetched on demand. In a cp keyspace, at `linearizable` and `quorum`, the whole scan
/// shows each transaction completely or not at all, however slowly it is consumed. It is not a
/// snapshot: a record that changes during the scan may be returned with its old or its new value.
/// No key is returned twice, except that a set has one entry per member, with that as its value.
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

  /// Continues a scan that has failed with `scanExpired`. A transaction can be split between the
  /// records before the error and those after it.
  ///
  /// - Parameter token: The error's `scanToken`.
  /// - Returns: The remaining records of this scan.
  public func resumed(at token: [UInt8]) -> Scan {
    var rest: ScanQuery = query
    rest.token = Bytes(token)
    return Scan(client: client, query: rest, options: options, allowsSiblings: allowsSiblings)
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
    private var pages: ScanPages

    init(scan: Scan) {
      self.scan = scan
      pages = ScanPages(scan.query, scan.client, scan.options)
    }

    /// Advances to the next record, fetching a page if necessary.
    ///
    /// - Returns: The next record, or `nil` after the last record.
    /// - Throws: `KVError`: `invalidArgument` if the page size, a bound or the consistency level is
    ///   invalid, or a common error (see `Client`). After such an error the iterator keeps its
    ///   position, so calling this method again retries the page. After `conditionFailed` for a key
    ///   with siblings (see `Scan.withSiblings`), it continues with the next key. After
    ///   `scanExpired`, start again or use `Scan.resumed(at:)`.
    public mutating func next() async throws(KVError) -> Entry? {
      while position == page.count {
        switch try await pages.next() {
        case .page(let fetched)?: page = fetched.records.map { Entry($0) }
        case .keyPage(let fetched)?: page = fetched.shownRecords.compactMap { Entry($0) }
        default: return nil
        }
        position = 0
      }
      position += 1
      let entry = page[position - 1]
      guard entry.siblings.count == 1 || scan.allowsSiblings || scan.query.keysOnly else {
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
