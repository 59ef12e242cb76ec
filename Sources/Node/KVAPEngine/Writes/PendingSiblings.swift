internal import KVBase
internal import KVLeaderless

/// Tracks the sibling values that this coordinator has accepted but that a read of the local state
/// may not show yet, because they were not applied when the read was issued.
///
/// Each put counts the key's existing siblings to enforce the sibling limits. Many puts to one key
/// can do so concurrently, so the pending values must be added to the count.
struct PendingSiblings: Sendable {
  private struct Value: Sendable {
    let write: UInt64
    let bytes: Int
    /// Zero until a version is assigned.
    var version = Version.zero
    var appliedAt: UInt64?
  }

  private struct Key: Sendable {
    /// Writes that are still waiting for the count of the key's siblings, oldest first.
    var queries: [(write: UInt64, requestedAt: UInt64)] = []
    var values: [Value] = []
  }

  private var keys: [KeyName: Key] = [:]
  /// A logical clock that advances with each query and each applied value.
  private var time: UInt64 = 0

  var isEmpty: Bool { keys.isEmpty }

  mutating func queryStarted(_ write: UInt64, _ name: KeyName) {
    time += 1
    keys[name, default: Key()].queries.append((write, time))
  }

  /// Returns the count and size of the key's pending values that `record`, read from the local
  /// state, does not include. Versions at or below `stableTime` are skipped, because they are
  /// already in the record or superseded.
  func missing(
    from record: APRecord, stableTime: HybridTime, of name: KeyName
  ) -> (count: Int, bytes: Int) {
    var missing = (count: 0, bytes: 0)
    for value in keys[name]?.values ?? []
    where value.version == .zero
      || value.version.time > stableTime && !record.seen.contains(value.version)
    {
      missing.count += 1
      missing.bytes += value.bytes
    }
    return missing
  }

  /// Records that the write passed the sibling limits and will add a value.
  mutating func admit(_ write: UInt64, _ name: KeyName, bytes: Int) {
    keys[name]?.values.append(Value(write: write, bytes: bytes))
    endQuery(write, name)
  }

  mutating func assign(_ version: Version, to write: UInt64, _ name: KeyName) {
    guard let at = position(of: write, name) else { return }
    keys[name]?.values[at].version = version
  }

  mutating func applied(_ write: UInt64, _ name: KeyName) {
    guard let at = position(of: write, name) else { return }
    time += 1
    keys[name]?.values[at].appliedAt = time
    prune(name)
  }

  /// Forgets a write that was rejected or abandoned before it got a version.
  mutating func cancel(_ write: UInt64, _ name: KeyName) {
    keys[name]?.values.removeAll { $0.write == write }
    endQuery(write, name)
  }

  private func position(of write: UInt64, _ name: KeyName) -> Int? {
    keys[name]?.values.firstIndex { $0.write == write }
  }

  private mutating func endQuery(_ write: UInt64, _ name: KeyName) {
    keys[name]?.queries.removeAll { $0.write == write }
    prune(name)
  }

  /// Stops tracking the values that were applied before the key's oldest pending query was issued.
  /// Every pending query will find those values in the state.
  private mutating func prune(_ name: KeyName) {
    let oldest = keys[name]?.queries.first?.requestedAt ?? .max
    keys[name]?.values.removeAll { value in value.appliedAt.map { $0 < oldest } ?? false }
    if let key = keys[name], key.queries.isEmpty, key.values.isEmpty { keys[name] = nil }
  }
}
