package import KVBase
package import KVCommand

/// A cached result that the client has not acknowledged yet.
package struct CachedResult: Hashable, Sendable {
  package var sequence: UInt64
  /// Fingerprint of the command that produced the result. A different command with the same
  /// sequence number is a client bug and must not receive this result.
  package var fingerprint: UInt64
  package var result: CommandResult
}

/// The state that a group keeps for one client, so that the client's retries take effect once.
package struct Session: Sendable {
  package let client: ClientID
  /// The lowest sequence number whose result the client still needs, which is the highest such
  /// value that the client has sent. Results with a lower sequence number are discarded, and
  /// commands with a lower sequence number are rejected. `UInt64.max` if the client has ended the
  /// session.
  package private(set) var lowestUnacknowledged: UInt64
  /// Index of this client's most recent entry.
  package private(set) var lastUse: LogIndex
  /// Sorted by sequence number. All are at or above `lowestUnacknowledged`.
  package private(set) var results: [CachedResult]
  /// The total `KeptReply.bytes` of `results`.
  private(set) var keptBytes = 0
  /// The results added by the current batch, in entry order.
  private(set) var batchResults: [CachedResult] = []
  /// Whether the current batch changed this session.
  var isChanged = false
  /// Whether the session has changes that are stored only in the `SessionJournal`, and not yet
  /// under the session's own key.
  var isDirty = false

  init(
    client: ClientID, lowestUnacknowledged: UInt64, lastUse: LogIndex, results: [CachedResult] = []
  ) {
    self.client = client
    self.lowestUnacknowledged = lowestUnacknowledged
    self.lastUse = lastUse
    self.results = results
    for cached in results { keptBytes += KeptReply(cached.result)?.bytes ?? 0 }
  }

  /// The value of `lowestUnacknowledged` for a session that has ended.
  static let ended = UInt64.max

  /// Eviction priority; the lowest rank is evicted first. Ended sessions come first, and those
  /// with a `KeptReply` last. Within each class, the least recently used comes first. Recency is
  /// measured by log index, which gives the same order as the entries' timestamps but has no ties.
  var evictionRank: UInt64 {
    guard lowestUnacknowledged != Self.ended else { return lastUse.rawValue }
    let isKeeping = keptBytes > 0
    return lastUse.rawValue | (isKeeping ? Self.keepingRank : 1 << 63)
  }

  /// The lowest `evictionRank` of a session with a `KeptReply`.
  static var keepingRank: UInt64 { 3 << 62 }

  func keptBytes(below watermark: UInt64) -> Int {
    guard keptBytes > 0 else { return 0 }
    return results[..<position(of: watermark)].reduce(0) { $0 + (KeptReply($1.result)?.bytes ?? 0) }
  }

  /// Whether the client is presumed dead at the elapsed time `now`, by the age of its kept replies.
  func isAbandoned(at now: UInt64) -> Bool {
    let newest = results.compactMap { KeptReply($0.result)?.since }.max() ?? 0
    return now - min(now, newest) >= RedisCallLimits.abandonedMilliseconds
  }

  /// Records that the client's entry at `index` was applied.
  mutating func use(at index: LogIndex) { lastUse = index }

  /// Discards the results that the client has acknowledged.
  mutating func acknowledge(below watermark: UInt64) {
    guard watermark > lowestUnacknowledged else { return }
    lowestUnacknowledged = watermark
    if keptBytes > 0 { keptBytes -= keptBytes(below: watermark) }
    let acknowledged = position(of: watermark)
    if acknowledged > 0 { results.removeFirst(acknowledged) }
  }

  func cachedResult(_ sequence: UInt64) -> CachedResult? {
    let found = position(of: sequence)
    return found < results.count && results[found].sequence == sequence ? results[found] : nil
  }

  mutating func cache(_ kept: CachedResult) {
    let position = position(of: kept.sequence)
    if position == results.count {
      results.append(kept)
    } else {
      results.insert(kept, at: position)
    }
    batchResults.append(kept)
    if case .redis = kept.result { keptBytes += KeptReply(kept.result)?.bytes ?? 0 }
  }

  mutating func batchEnded() {
    batchResults.removeAll(keepingCapacity: true)
    isChanged = false
  }

  /// Returns the array index of the first result at or above `sequence`. Checks the end first,
  /// because most lookups are for a new sequence number.
  private func position(of sequence: UInt64) -> Int {
    guard !results.isEmpty, results[results.count - 1].sequence >= sequence else {
      return results.count
    }
    return firstPosition(below: results.count - 1) { results[$0].sequence >= sequence }
  }
}

/// The changes that one apply batch made to a client session. `SessionJournal` stores these instead
/// of rewriting the whole session.
package struct SessionChange: Hashable, Sendable {
  package var client: ClientID
  package var lowestUnacknowledged: UInt64
  package var lastUse: LogIndex
  package var results: [CachedResult]
}
