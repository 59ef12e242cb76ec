package import KVBase
package import KVClientCore
package import KVCommand
package import KVWire

/// Single requests to a history keyspace, for `KeyspaceHistory`, kvctl and the HTTP API. The
/// revision 0 is the current one.
package struct HistoryCalls: Sendable {
  package struct Page: Sendable {
    package let records: [HistoryRecord]
    /// The number of keys in the range, if the query has asked for it.
    package let count: Int64
    /// The revision at which the page was read.
    package let revision: Int64
    /// The token of the next page: u32 keyspace, i64 revision, and the last key of this page.
    package let next: Bytes?
    package let receipt: KVWire.Receipt
  }

  let client: Client
  let options: CallOptions

  package init(_ client: Client, _ options: CallOptions) {
    self.client = client
    self.options = options
  }

  /// Sends a request, and turns a refusal into an error.
  package func perform(
    _ request: HistoryRequest
  ) async throws(KVError) -> (reply: HistoryReply, receipt: KVWire.Receipt) {
    let outcome = await client.perform(.history(request), options)
    guard case .applied(.history(let reply), let receipt) = outcome else { throw KVError(outcome) }
    guard case .refused(let refusal) = reply.body else { return (reply, receipt) }
    switch refusal {
    case .compacted: throw KVError(compactedAt: reply.floor)
    case .futureRevision:
      throw KVError(
        .rejected, .outOfRange, "\(refusal.text): the current revision is \(reply.revision)")
    default:
      var error = KVError(.rejected, .aborted, refusal.text)
      error.isPermanentConflict = refusal != .importing
      throw error
    }
  }

  package func revisions() async throws(KVError) -> Revisions { try await revisions(after: .head) }

  package func compact(to revision: Int64) async throws(KVError) -> Revisions {
    try Self.check(revision, atLeast: 1)
    return try await revisions(after: .compact(Revision(revision)))
  }

  private func revisions(after request: HistoryRequest) async throws(KVError) -> Revisions {
    let reply = try await perform(request).reply
    return Revisions(current: reply.revision.rawValue, floor: reply.floor.rawValue)
  }

  package func get(_ key: Bytes, at revision: Int64) async throws(KVError) -> Page {
    try await read(RangeQuery(.key(key), revision: Revision(revision)), in: nil)
  }

  /// Reads the page after the scan's token. With `counts`, it only counts the remaining keys.
  package func page(
    _ scan: ScanQuery, at revision: Int64, counts: Bool = false
  ) async throws(KVError) -> Page {
    guard (1...Limits.pageRecords).contains(scan.limit) else {
      throw Self.invalid("invalid page size \(scan.limit): expected 1 to \(Limits.pageRecords)")
    }
    var range = KeyRange(from: scan.from, to: scan.to)
    var revision = revision
    var keyspace: UInt32?
    if let token = scan.token {
      var reader = ByteReader(token)
      keyspace = try? reader.read(UInt32.self)
      guard let earlier = try? reader.read(Int64.self), revision == 0 || revision == earlier,
        let last = try? reader.readKey(), reader.isAtEnd, range.contains(last)
      else { throw Self.otherScan }
      revision = earlier
      if scan.descending {
        range.to = last
      } else {
        guard let next = KeyOrder.successor(of: last) else { throw Self.otherScan }
        range.from = next
      }
    }
    var query = RangeQuery(.range(range), revision: Revision(revision), limit: Int64(scan.limit))
    query.descending = scan.descending
    query.content = counts ? .countOnly : scan.keysOnly ? .keysOnly : .records
    return try await read(query, in: keyspace)
  }

  private func read(_ query: RangeQuery, in keyspace: UInt32?) async throws(KVError) -> Page {
    try Self.check(query.revision.rawValue)
    var query = query
    query.counts = query.content == .countOnly
    let (reply, receipt) = try await perform(.operation(.range(query)))
    guard case .result(.range(let page)) = reply.body else { throw Self.mismatch }
    guard keyspace == nil || keyspace == reply.keyspace.rawValue else { throw Self.otherScan }
    let revision = query.revision > 0 ? query.revision : reply.revision
    var next: Bytes?
    if page.more, let last = page.records.last {
      var writer = ByteWriter()
      writer.append(reply.keyspace.rawValue)
      writer.append(revision)
      writer.append(short: last.key)
      next = writer.take()
    }
    return Page(
      records: page.records.map { HistoryRecord($0) }, count: page.count,
      revision: revision.rawValue,
      next: next, receipt: receipt)
  }

  /// Returns changes of a key, newest first, and the revision through which the next page goes.
  package func changes(
    of key: Bytes, through revision: Int64, limit: Int = 256
  ) async throws(KVError) -> (changes: [HistoryChange], next: Int64?) {
    try Self.check(revision)
    let request = HistoryRequest.versions(
      key: key, through: revision == 0 ? .max : Revision(revision), limit: UInt32(clamping: limit))
    guard case .events(let events, let next) = try await perform(request).reply.body else {
      throw Self.mismatch
    }
    return (events.map { HistoryChange($0) }, next.revision > 0 ? next.revision.rawValue : nil)
  }

  static func check(_ revision: Int64, atLeast lowest: Int64 = 0) throws(KVError) {
    if revision < lowest { throw invalid("invalid revision \(revision): the minimum is \(lowest)") }
  }

  private static func invalid(_ message: String) -> KVError {
    KVError(.rejected, .invalidArgument, message)
  }

  private static let otherScan = invalid(
    "the page token belongs to another keyspace, range or revision; start the scan again")
  private static let mismatch = KVError(
    .unknown, .internal, "the response type does not match the request")
}

extension KVError {
  init(compactedAt floor: Revision) {
    self.init(
      .rejected, .outOfRange,
      "the revision has been compacted: the floor is \(floor); use a later revision")
    revisionFloor = floor.rawValue
  }
}
