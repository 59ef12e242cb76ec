internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVLeaderless
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Reads the keys of a database in pages. Only `keys` and `size` always use one cut.
///
/// In a set keyspace, it reads rows, and returns the key of each set once.
struct KeyScanner {
  /// The number of keys from which RANDOMKEY chooses.
  private static var sampleKeys: Int { 128 }
  /// How often DBSIZE asks for the replicas' counters before it reads the keys instead.
  private static var counterAttempts: Int { 8 }

  let database: Database
  /// With the key of a set, the scanner returns that set's members in place of keys.
  var set: Bytes?

  private var listsSets: Bool { database.layout.hasSets && set == nil }

  /// Converts sorted stored keys into those that clients see.
  private func names(of stored: [Bytes]) -> [Bytes] {
    guard database.layout.hasSets else { return stored }
    var names: [Bytes] = []
    for parts in stored.compactMap(SetRow.parts(of:)) {
      let name: Bytes = listsSets ? parts.set : parts.member
      if name != names.last { names.append(name) }
    }
    return names
  }

  /// The stored key at which a scan continues. It skips the remaining rows of a set.
  private func position(after name: Bytes) -> Bytes? {
    if listsSets { return KeyOrder.end(ofPrefix: SetRow.prefix(of: name)) }
    return KeyOrder.successor(of: set.map { SetRow.key(of: name, in: $0) } ?? name)
  }

  /// Runs SCAN or SSCAN.
  func reply(
    toCursor cursor: UInt64, in cursors: ScanCursors, matching pattern: GlobPattern?, count: Int,
    type: String?
  ) async throws(StoreError) -> RESPValue {
    let user: String = database.requests.caller.user.name
    let id: KeyspaceID = database.layout.keyspace.id
    guard let start: Bytes = try await start(of: cursor, in: cursors, matching: pattern) else {
      return CommandError.invalidCursor.reply
    }
    var page = try await scan(from: start, matching: pattern, count: count)
    if let type, database.layout.isExecuted {
      page.keys = try await ExecutedCalls(database: database).filter(page.keys, type: type)
    } else if let type, type != database.layout.onlyType {
      page = ([], nil)
    }
    let next: UInt64? = page.next.map {
      cursors.add(.init(user: user, keyspace: id, next: $0), after: cursor)
    }
    return .array([.bulk(Bytes(String(next ?? 0))), .array(page.keys.map(RESPValue.bulk))])
  }

  /// Returns the stored keys of the page, and advances `query`. Its token is `nil` at the end.
  func page(_ query: inout ScanQuery) async throws(StoreError) -> [Bytes] {
    try Self.keys(in: try await database.read(.scan(query)), advancing: &query)
  }

  private static func keys(in outcome: Outcome, advancing query: inout ScanQuery)
    throws(StoreError) -> [Bytes]
  {
    query.advance(past: outcome)
    switch outcome {
    case .page(let page): return page.records.map(\.key)
    case .keyPage(let page): return page.records.map(\.key)
    default: throw StoreError(withoutEffect: outcome)
    }
  }

  /// Examines up to `count` keys from `start`. `next` is `nil` at the end of the scan.
  func scan(from start: Bytes, matching pattern: GlobPattern?, count: Int)
    async throws(StoreError) -> (keys: [Bytes], next: Bytes?)
  {
    var query = self.query(pattern, limit: min(count, Limits.pageRecords))
    query.from = max(query.from, start)
    guard query.to.map({ query.from < $0 }) ?? true else { return ([], nil) }
    var keys = try await page(&query)
    // In an ap keyspace, a page of tombstones is empty although more keys follow.
    while keys.isEmpty, query.token != nil { keys = try await page(&query) }
    keys = names(of: keys)
    let next = query.token == nil ? nil : keys.last.flatMap(position(after:))
    return (try await filter(keys, by: pattern), next)
  }

  /// Returns the key at which the scan continues, or `nil` if the cursor must be refused.
  private func start(of cursor: UInt64, in cursors: ScanCursors, matching pattern: GlobPattern?)
    async throws(StoreError) -> Bytes?
  {
    guard cursor != 0 else { return Bytes() }
    // A scan may repeat keys. However, it might never end if each change of node restarted it.
    let fallback = cursors.areShared ? Bytes() : nil
    guard ScanCursors.isWellFormed(cursor) else { return fallback }
    let user = database.requests.caller.user.name
    let id = database.layout.keyspace.id
    if let known = await cursors.position(of: cursor, user: user, keyspace: id) { return known }
    var query = self.query(pattern)
    for _ in 0..<StoreLimits.searchedPages {
      let positions = names(of: try await page(&query)).compactMap(position(after:))
      if let found = positions.first(where: { ScanCursors.isCursor(cursor, of: $0, in: id) }) {
        return found
      }
      if query.token == nil || database.requests.remainingTime < StoreLimits.timeAfterSearch {
        break
      }
    }
    return fallback
  }

  func keys(matching pattern: GlobPattern?) async throws(StoreError) -> [Bytes] {
    let empty: (keys: [Bytes], bytes: Int) = ([], 0)
    return try await reduce(pattern, into: empty) { (found, keys) throws(StoreError) in
      for key in keys {
        // A slice would keep its whole page in memory. Each element also has a fixed cost.
        found.keys.append(key.detached())
        found.bytes += key.count + 16
      }
      guard found.bytes <= StoreLimits.replyBytes else {
        throw StoreError(
          .refused, .generic,
          "reply too large (limit \(StoreLimits.replyBytes >> 20) MiB); use "
            + (set == nil ? "SCAN" : "SSCAN"))
      }
      // Unlike KEYS, any number of these commands can run at once.
      if set != nil { try database.requests.caller.reserveMemory(found.bytes) }
    }.keys
  }

  /// Uses the replicas' counters if the database has them, and otherwise reads all keys.
  func size() async throws(StoreError) -> Int {
    for attempt in 0..<(database.layout.isExecuted ? Self.counterAttempts : 0) {
      if attempt > 1 { try? await Task.sleep(for: .milliseconds(50)) }
      let counts: [UInt64?] = database.layout.partitionIDs.count > 1 ? try await countsInCut() : []
      if !counts.isEmpty, !counts.contains(nil) {
        return Int(clamping: counts.compactMap { $0 }.reduce(0, &+))
      }
      // This also makes the replicas start counting, and waits until they have nearly finished.
      let size: DatabaseSize = try await ExecutedCalls(database: database).size()
      if counts.isEmpty { return Int(clamping: size.keys) }
    }
    return try await reduce(nil, into: 0) { $0 += $1.count }
  }

  /// The list is empty if the cluster version is too old for cuts.
  private func countsInCut() async throws(StoreError) -> [UInt64?] {
    var options: CallOptions = try database.patientOptions()
    options.countsKeys = true
    let outcome: Outcome = await database.requests.cluster.perform(
      .scan(query(nil, limit: 1)), options, as: database.requests.caller.user)
    guard case .page(let page) = outcome else { throw StoreError(withoutEffect: outcome) }
    return page.keyCounts
  }

  /// Passes all matching keys of one cut to `add`. Starts again from `initial` if the cut is lost.
  private func reduce<Value>(
    _ pattern: GlobPattern?, into initial: Value,
    _ add: (inout Value, [Bytes]) throws(StoreError) -> Void
  ) async throws(StoreError) -> Value {
    try await ReadRestarts.run(if: { $0.cause == .scanExpired }) { () throws(StoreError) in
      var value: Value = initial
      var query: ScanQuery = self.query(pattern)
      do throws(StoreError) {
        while true {
          let outcome: Outcome = try await database.read(.scan(query), usesCut: true)
          let keys: [Bytes] = names(of: try Self.keys(in: outcome, advancing: &query))
          try add(&value, try await filter(keys, by: pattern))
          guard query.token != nil else { break }
          guard listsSets, let next: Bytes = keys.last.flatMap(position(after:)) else { continue }
          query.from = next
          query.token = nil
          if let end: Bytes = query.to, end <= next { break }
        }
      } catch {
        if let cut: ReadCut = query.cut, cut.needsRelease { release(cut) }
        throw error
      }
      return value
    }
  }

  /// Does not wait, because the command may have no time left. The cut expires if this fails.
  private func release(_ cut: ReadCut) {
    let database: Database = database.renewed
    Task { try await database.read(.releaseCut(cut), usesCut: true) }
  }

  /// The choice is uniform only in a small database. In a larger one, it is made among the keys
  /// that follow a random point between the first key and the last.
  func randomKey() async throws(StoreError) -> Bytes? {
    let (first, more) = try await scan(from: Bytes(), matching: nil, count: Self.sampleKeys)
    // A transaction may have moved the only key to a partition that was already read.
    guard !first.isEmpty || database.layout.partitionIDs.count == 1 else {
      return try await reduce(nil, into: nil) { $0 = $0 ?? $1.randomElement()?.detached() }
    }
    var backwards = ScanQuery(descending: true, keysOnly: true, limit: 1)
    guard more != nil, let low = first.first, let high = try await page(&backwards).first else {
      return first.randomElement()
    }
    let common = zip(low.array, high.array).prefix { $0 == $1 }.count
    let bounds = [low, high].map { common < $0.count ? $0[common] : 0 }.sorted()
    let point =
      low.array.prefix(common) + [.random(in: bounds[0]...bounds[1]), .random(in: 0...255)]
    let start = Bytes(Array(point.prefix(Limits.keyBytes)))
    let sample = try await scan(from: start, matching: nil, count: Self.sampleKeys).keys
    return (sample.isEmpty ? first : sample).randomElement()
  }

  /// The range is as narrow as the pattern allows, so a grant on a prefix can cover it.
  private func query(_ pattern: GlobPattern?, limit: Int = Limits.pageRecords) -> ScanQuery {
    let literal: Bytes = pattern?.literalPrefix ?? Bytes()
    let prefix: Bytes = set.map { SetRow.key(of: literal, in: $0) } ?? literal
    return ScanQuery(
      prefix: prefix[0..<min(prefix.count, Limits.keyBytes)], keysOnly: true, limit: limit)
  }

  private func filter(_ keys: [Bytes], by pattern: GlobPattern?) async throws(StoreError) -> [Bytes]
  {
    guard let pattern else { return keys }
    var matches = [Bytes]()
    var work = 0
    for key in keys {
      if pattern.matches(key) { matches.append(key) }
      // Matching can take quadratic time, and other connections share this thread.
      work += key.count * key.count
      guard work > 1 << 22 else { continue }
      work = 0
      await Task.yield()
      try database.requests.checkDeadline()
    }
    return matches
  }
}
