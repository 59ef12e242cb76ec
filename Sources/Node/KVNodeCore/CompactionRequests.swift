internal import KVNodeContract
internal import KVWire

/// Admits one compaction request at a time. Other clients wait for their turn by repeating theirs.
struct CompactionRequests: Sendable {
  /// The ID of the most recently admitted request.
  private(set) var admitted: UInt64?

  mutating func request(_ id: UInt64, _ status: CompactionStatus) -> CompactionReport {
    if let report = status.report(of: id) { return report }
    if admitted.map({ status.report(of: $0) != nil }) ?? true { admitted = id }
    return CompactionReport(id: id)
  }
}
