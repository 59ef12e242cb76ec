internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Finds out why no replica serves a cursor. A replica cannot tell whether it is behind, or the
/// cursor belongs to a discarded lineage. A linearizable read can, because its index is at least
/// that of every entry that the client has seen.
struct LogLengthChecks: Sendable {
  /// At most one for each partition.
  private var checks: [(partition: PartitionID, index: LogIndex, call: CallID?)] = []

  mutating func request(_ partition: PartitionID, reaches index: LogIndex) {
    guard !checks.contains(where: { $0.partition == partition }) else { return }
    checks.append((partition, index, nil))
  }

  mutating func start(_ read: ScanCommand, _ options: CallOptions, _ calls: inout CoordinationCalls)
  {
    for at in checks.indices where checks[at].call == nil {
      checks[at].call = calls.start(.partitionPage(checks[at].partition, read), options)
    }
  }

  /// Ends the check that made the call, if any. Returns its partition if the log is too short.
  mutating func partitionWithShorterLog(_ call: CallID, _ outcome: Outcome) -> PartitionID? {
    guard let at = checks.firstIndex(where: { $0.call == call }) else { return nil }
    let check = checks.remove(at: at)
    guard case .page(let page) = outcome, let receipt = page.receipt else { return nil }
    return receipt.index < check.index ? check.partition : nil
  }
}
