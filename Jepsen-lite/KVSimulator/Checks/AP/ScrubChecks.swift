import KVAPEngine
import KVBase
import KVLeaderless

/// Checks that no round falls back to a scrub while the replicas' key journals can name the keys.
/// In particular, neither a restart nor a move is a reason for a scrub.
struct ScrubChecks {
  /// For each node, the partitions whose replica writes a journal. Used only for lookups.
  private var journaled: [Int: Set<PartitionID>] = [:]
  /// For each partition, the latest version that a replica has stored without a journal.
  private var unjournaled: [PartitionID: HybridTime] = [:]

  mutating func applied(_ entries: [APEntry], _ partition: PartitionID, by node: Int) {
    for entry in entries {
      let hasJournal: Bool = journaled[node]?.contains(partition) == true
      var latest: HybridTime?
      switch entry {
      case .version(let version) where version >= .fifth:
        journaled[node, default: []].insert(partition)
      case .update(let keyed, _, _) where !hasJournal: latest = keyed.record.latest
      case .merge(let records, _) where !hasJournal: latest = records.map(\.record.latest).max()
      case .skipJournal(let through): latest = through
      default: continue
      }
      if let latest { unjournaled[partition] = max(unjournaled[partition] ?? .zero, latest) }
    }
  }

  /// Returns a violation if `message` starts a needless scrub. With a lowered limit, the recent
  /// keys of a single second may not fit in memory.
  func problem(with message: APMessage, _ limits: ReplicaLimits) -> String? {
    guard case .sum(_, let range) = message.body, range.keyspace == .system,
      limits.recentKeys == ReplicaLimits().recentKeys,
      unjournaled[message.partition, default: .zero] <= message.stable
    else { return nil }
    return "\(message.from.node) starts to compare all records of \(message.partition), although "
      + "the key journals should cover every write after the stable time \(message.stable)"
  }
}
