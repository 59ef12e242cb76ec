package import KVBase

/// The position at which a scan continues. The token is opaque to the application. It is bound to
/// the keyspace, bounds, direction and keys-only setting of its scan. A scan that differs in any of
/// these rejects the token.
///
/// Encoding: u8 version (2 with a cut, otherwise 1), u8 flags (bit 0: descending, bit 1: keys
/// only), u32 keyspace, u64 digest of the bounds, the last key (short length prefix), the
/// `ReadCut`, u64 checksum of the preceding bytes.
package struct PageToken: Sendable {
  package static let version: UInt8 = 2

  var keyspace: KeyspaceID
  var descending: Bool
  var keysOnly: Bool
  var boundsDigest: UInt64
  /// The last key of the previous page.
  var lastKey: Bytes
  var cut: ReadCut?

  init(keyspace: KeyspaceID, query: ScanQuery, lastKey: Bytes) {
    self.keyspace = keyspace
    descending = query.descending
    keysOnly = query.keysOnly
    boundsDigest = query.boundsDigest
    self.lastKey = lastKey
  }

  /// Returns the token that continues after the same key in a new cut. An invalid one is unchanged.
  package static func withoutCut(_ token: Bytes) -> Bytes {
    guard var decoded = try? PageToken(decoding: token) else { return token }
    decoded.cut = nil
    return decoded.encoded()
  }

  func encoded() -> Bytes {
    var writer = ByteWriter(capacity: lastKey.count + 40 + 6 * (cut?.entries.count ?? 0))
    writer.append(cut == nil ? 1 : Self.version)
    writer.append(UInt8((descending ? 1 : 0) | (keysOnly ? 2 : 0)))
    writer.append(keyspace.rawValue)
    writer.append(boundsDigest)
    writer.append(short: lastKey)
    cut?.encode(into: &writer)
    writer.append(writer.checksum(from: 0))
    return writer.take()
  }

  init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let version = try reader.read(UInt8.self)
    guard (1...Self.version).contains(version) else {
      throw .unknownValue(what: "page token version", value: UInt64(version))
    }
    let flags = try reader.read(UInt8.self)
    guard flags <= 3 else { throw .unknownValue(what: "page token flags", value: UInt64(flags)) }
    descending = flags & 1 != 0
    keysOnly = flags & 2 != 0
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    boundsDigest = try reader.read(UInt64.self)
    lastKey = try reader.readShort(limit: Limits.keyBytes, what: "page token key")
    if version > 1 { cut = try ReadCut(from: &reader, keyspace) }
    let expected = XXH3.hash(bytes[0..<reader.offset])
    let found = try reader.read(UInt64.self)
    guard expected == found else { throw .checksum(expected: expected, found: found) }
    try reader.finish()
  }

  /// Returns the reason why this token is not valid for the given scan, or `nil` if it is valid.
  func problem(keyspace: KeyspaceID, query: ScanQuery) -> String? {
    if self.keyspace != keyspace { return "the token is for a different keyspace" }
    if descending != query.descending { return "the token is for the opposite scan direction" }
    if keysOnly != query.keysOnly {
      return "the keys-only option has changed since the token was issued"
    }
    if boundsDigest != query.boundsDigest { return "the token is for a different key range" }
    return nil
  }
}

/// The parameters of a scan across all partitions of a keyspace.
package struct ScanQuery: Sendable {
  /// The inclusive lower bound. Empty means no lower bound.
  package var from: Bytes
  /// The exclusive upper bound. `nil` means no upper bound.
  package var to: Bytes?
  package var descending: Bool
  package var keysOnly: Bool
  /// See `ScanCommand.isCounted`. Only `advance(past:)` can continue such a scan, because the runs
  /// of different partitions overlap.
  package var isCounted: Bool = false
  /// The maximum number of records per page, 1 to `Limits.pageRecords`. A page also ends when it
  /// reaches `Limits.pageBytes`.
  package var limit: Int
  /// The `next` token of the previous page, or `nil` for the first page. A token alone is enough to
  /// continue a scan, but every partition is then read again. Use `advance(past:)` in a loop.
  package var token: Bytes? {
    didSet {
      readAhead = nil
      cut = nil
    }
  }
  /// The cut of the pages that `advance(past:)` has seen, unless the last page was among them.
  package private(set) var cut: ReadCut?
  /// The records after `token` that earlier pages have already fetched.
  private(set) var readAhead: ScanReadAhead?
  /// See `ScanPage.hasSetRows`.
  var hasSetRows: Bool = false

  package init(
    from: Bytes = Bytes(), to: Bytes? = nil, descending: Bool = false, keysOnly: Bool = false,
    limit: Int = 256, token: Bytes? = nil
  ) {
    self.from = from
    self.to = to
    self.descending = descending
    self.keysOnly = keysOnly
    self.limit = limit
    self.token = token
  }

  package init(
    prefix: Bytes, descending: Bool = false, keysOnly: Bool = false, limit: Int = 256,
    token: Bytes? = nil
  ) {
    self.init(
      from: prefix, to: KeyOrder.end(ofPrefix: prefix), descending: descending,
      keysOnly: keysOnly, limit: limit, token: token)
  }

  /// Moves to the page after the one in `outcome`, and keeps the records that were read ahead.
  /// `token` is `nil` after the last page. An outcome that is not a page changes nothing.
  package mutating func advance(past outcome: Outcome) {
    func advance<Element>(past page: ScanPage<Element>) {
      token = page.next
      readAhead = page.readAhead
      cut = page.cut
    }
    if case .page(let page) = outcome { advance(past: page) }
    if case .keyPage(let page) = outcome { advance(past: page) }
  }

  var boundsDigest: UInt64 {
    var writer = ByteWriter()
    writer.append(short: from)
    writer.append(to != nil)
    writer.append(short: to ?? Bytes())
    return XXH3.hash(writer.take())
  }
}
