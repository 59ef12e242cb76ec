import KVBase
import KVCommand
import KVCoordination
import KVLeaderless

/// Checks the events of one watch against the ledgers, across all its resumptions.
///
/// The watch chooses its start in each partition. The start lies between the last acknowledged
/// entry when the watch was created and the last applied entry when it reports being established.
struct WatchChecks {
  private struct Partition {
    let earliestStart: LogIndex
    var latestStart = LogIndex(.max)
    /// The index of the last event.
    var index = LogIndex.zero
  }

  let keyspace: KeyspaceID
  let range: KeyRange
  let hasListing: Bool
  /// Indexed by group.
  private var partitions: [Partition]
  /// The index of each key's last event.
  private var seen: [Bytes: LogIndex] = [:]
  private(set) var isEstablished = false

  init(_ keyspace: KeyspaceID, _ range: KeyRange, hasListing: Bool, minimumIndexes: [UInt64]) {
    self.keyspace = keyspace
    self.range = range
    self.hasListing = hasListing
    partitions = minimumIndexes.map { Partition(earliestStart: LogIndex($0)) }
  }

  /// From now on, the watch must deliver every new change.
  mutating func establish(_ ledgers: [PartitionLedger]) {
    isEstablished = true
    for group in ledgers.indices { partitions[group].latestStart = ledgers[group].lastIndex }
  }

  /// Returns a change that the watch has yet to deliver.
  func undelivered(_ ledgers: [PartitionLedger]) -> Change? {
    ledgers.indices.lazy.compactMap { due(ledgers[$0], $0, through: LogIndex(.max)).first }.first
  }

  /// Returns the changes that the watch must deliver and has not, in their order.
  private func due(_ ledger: PartitionLedger, _ group: Int, through: LogIndex) -> [Change] {
    let partition = partitions[group]
    return ledger.changes(after: max(partition.index, LogIndex(1)).previous, through: through)
      .filter { isWatched($0) && $0.index > (seen[$0.key] ?? partition.latestStart) }
      .sorted { ($0.index, $0.key) < ($1.index, $1.key) }
  }

  private func isWatched(_ change: Change) -> Bool {
    change.keyspace == keyspace && range.contains(change.key)
  }

  mutating func problem(with item: WatchItem, _ ledgers: [PartitionLedger]) -> String? {
    if item.kind == .listed { return problemAtEndOfListing(ledgers) }
    let group = Int(item.partition.rawValue) + 1
    let ledger = ledgers[group]
    let partition = partitions[group]
    let name = KeyName(keyspace, item.key)
    let isChange = item.kind != .existing && item.kind != .progress
    guard item.index >= max(partition.index, partition.earliestStart),
      item.index > (seen[item.key] ?? .zero) || item.kind == .progress
    else { return "it is a duplicate or out of order, after entry \(partition.index)" }
    // The item itself need not be due, because a change near the watch's start is optional.
    if let missed = due(ledger, group, through: item.index).first,
      !isChange || (missed.index, missed.key) < (item.index, item.key)
    {
      return "the watch has skipped \(missed)"
    }
    partitions[group].index = item.index
    guard item.kind != .progress else { return nil }
    let isFirst = seen.updateValue(item.index, forKey: item.key) == nil
    guard isChange else {
      let record = ledger[item.index]?.state.records[name]
      return isFirst && record?.version == item.version && record?.value == item.value
        ? nil : "the key was listed before, or the ledger has \(record as Any)"
    }
    if hasListing, isFirst, ledger[item.index.previous]?.state.records[name] != nil,
      !ledger.isSwept(name, at: item.index.previous)
    {
      return "the listing has skipped its key"
    }
    // The watch has started, so it must also deliver the later changes of all other keys.
    if !hasListing { partitions[group].latestStart = min(partition.latestStart, item.index) }
    let kind: Change.Kind = item.kind == .put ? .put : item.kind == .delete ? .delete : .expire
    let change = Change(
      kind, index: item.index, version: item.version, keyspace: keyspace, key: item.key,
      value: item.value)
    let known = ledger.changes(after: item.index.previous, through: item.index)
    return isWatched(change) && known.contains(change) ? nil : "the ledger has \(Array(known))"
  }

  /// The listing must include each record that has not changed since the watch was created.
  private mutating func problemAtEndOfListing(_ ledgers: [PartitionLedger]) -> String? {
    guard !isEstablished else { return "the listing has ended before" }
    establish(ledgers)
    for (ledger, partition) in zip(ledgers, partitions) {
      for scanned in ledger.state.records(in: range, of: keyspace)
      where seen[scanned.key] == nil && scanned.record.version <= partition.earliestStart {
        if ledger.isSwept(KeyName(keyspace, scanned.key), at: ledger.lastIndex) { continue }
        return "the listing has skipped key \(scanned.key)"
      }
    }
    return nil
  }
}
