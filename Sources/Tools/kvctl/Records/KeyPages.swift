internal import KVBase
internal import KVClient
internal import KVClientCore

/// Lists the keys of a range page by page, without their values. A key with siblings appears once.
struct KeyPages {
  private var query: ScanQuery
  private let options: CallOptions
  private let client: Client
  private var isAtEnd = false

  init(_ query: ScanQuery, _ options: CallOptions, _ client: Client) {
    self.query = query
    self.query.keysOnly = true
    self.options = options
    self.client = client
  }

  /// Returns the next page, which may be empty, or `nil` after the last one.
  mutating func next() async throws(KVError) -> [Bytes]? {
    guard !isAtEnd else { return nil }
    let outcome = await client.perform(.scan(query), options)
    guard let keys = outcome.scannedKeys else { throw KVError(outcome) }
    query.advance(past: outcome)
    isAtEnd = query.token == nil
    return keys
  }
}
