package import KVBase
package import KVClientCore

/// Reads the pages of a scan, and keeps their cut alive between them.
package struct ScanPages: Sendable {
  /// The query for the next page. Its `limit` may change between pages.
  package var query: ScanQuery
  private let client: Client
  private let options: CallOptions
  private var keeper: CutKeeper?
  private var isAtEnd: Bool = false

  package init(_ query: ScanQuery, _ client: Client, _ options: CallOptions) {
    self.query = query
    self.client = client
    self.options = options
  }

  /// Lists keys without a cut, for a caller that does not need whole transactions.
  package init(keysWithPrefix prefix: Bytes, _ client: Client, _ options: CallOptions) {
    var options: CallOptions = options
    options.usesCut = false
    self.init(ScanQuery(prefix: prefix, keysOnly: true, limit: Limits.pageRecords), client, options)
  }

  /// Returns the next `page` or `keyPage`, which may be empty, or `nil` after the last one. After
  /// an error, the next call requests the same page.
  package mutating func next() async throws(KVError) -> Outcome? {
    guard !isAtEnd else { return nil }
    let outcome: Outcome = await client.perform(.scan(query), options)
    switch outcome {
    case .page(let page):
      keeper?.update(page.cut)
      if keeper == nil, let cut: ReadCut = page.cut {
        keeper = CutKeeper(cut, client, options)
      }
    case .keyPage: break
    default: throw KVError(outcome, of: query)
    }
    query.advance(past: outcome)
    isAtEnd = query.token == nil
    return outcome
  }

  /// Ends the scan. Returns the token with which another process can continue it in the same cut.
  package func handOver() async -> Bytes? {
    await keeper?.handOver()
    return query.token
  }
}
