/// Decides which messages between nodes go first if a link cannot carry all of them at once.
/// Messages of the same priority stay in order.
package enum PeerPriority: UInt8, CaseIterable, Sendable {
  /// Messages without records, such as heartbeats, votes and acknowledgements.
  case control
  /// Records and log entries for which a client may be waiting.
  case data
  /// Snapshots, hints, repairs and the copies of ap replicas.
  case transfer
}
