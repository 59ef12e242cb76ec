package import KVBase
package import KVWire

/// The results of the state store's compactions, which the server runs.
package struct CompactionStatus: Sendable {
  /// Maximum number of reports in `ended`. Older ones are forgotten.
  package static var keptReports: Int { 16 }

  /// Total bytes that compactions have freed since the node started.
  package var reclaimedBytes: UInt64 = 0
  /// The number of range deletions, such as dropped keyspaces, that have been compacted.
  package var compactedRanges: UInt64 = 0
  /// The reason why compactions fail, or `nil` if they succeed.
  package var problem: String?
  /// The compactions that clients requested and that have ended, oldest first.
  package var ended: [CompactionReport] = []

  package init() {}

  package var alarms: [Alarm] { problem.map { [Alarm(.compactionFailed, $0)] } ?? [] }

  package func report(of id: UInt64) -> CompactionReport? { ended.last { $0.id == id } }
}
