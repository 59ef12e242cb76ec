package import KVBase
internal import KVHost
package import KVLog
package import KVNodeContract

/// The lengths of the node's log within which its groups may keep entries for other replicas.
package struct LogBudget<Log: LogStore> {
  /// A group's entries always count as cheaper than a snapshot up to this size.
  private static var smallLogBytes: Int { 1 << 20 }
  /// One flush releases at most this much of the log, because writes wait while its files are
  /// deleted.
  private static var releasedBytes: Int { 256 << 20 }

  private let log: Log
  private let end: LogPosition
  private let configuration: NodeConfiguration
  private let sizes: GroupSizes
  let catchUpBytes: Int
  let transferBytes: Int

  package init(_ log: Log, _ configuration: NodeConfiguration, _ gauges: NodeGauges) {
    self.log = log
    self.configuration = configuration
    end = log.end
    sizes = gauges.disk.replicas
    let retained = log.retainedBytes
    var bytes = configuration.catchUpLogBytes
    if case let records = log.retainedRecords, records > 0 {
      bytes = min(bytes, retained / records * NodeLimits.catchUpLogRecords)
    }
    // The log may take half of the space that is left before the disk counts as low.
    if let volume = gauges.volumes.last {
      let reserve = DiskReserve(
        totalBytes: volume.totalBytes, configured: configuration.diskReserveBytes)
      let available = volume.freeBytes + UInt64(retained)
      bytes = min(bytes, Int((available - min(available, reserve.warningBytes)) / 2))
    }
    catchUpBytes = bytes
    transferBytes = max(
      bytes, min(configuration.catchUpLogBytes, NodeLimits.transferLogBytes),
      configuration.recentLogBytes)
  }

  /// Builds the response to `NodeOutputs.flushState` from the last flushed entry of each group.
  package func flushed(
    _ applied: [(group: GroupID, index: LogIndex)]
  ) throws(StorageError) -> [FlushedGroup] {
    try applied.map { (state) throws(StorageError) in try limits(of: state.group, at: state.index) }
  }

  private func limits(of group: GroupID, at index: LogIndex) throws(StorageError) -> FlushedGroup {
    func first(within bytes: Int) throws(StorageError) -> LogIndex? {
      try log.firstIndex(
        of: group, at: LogPosition(end.rawValue - min(end.rawValue, UInt64(bytes))))
    }
    var flushed = FlushedGroup(
      group: group, index: index,
      firstForFollowers: try first(within: configuration.recentLogBytes),
      firstForTransfers: try first(within: transferBytes))
    guard let held = log.retention(of: .cp(group)) else { return flushed }
    // The state's files are compressed, whereas a snapshot is not.
    if configuration.logKeepBytes == nil, held.ownBytes <= max(2 * sizes[group], Self.smallLogBytes)
    {
      flushed.firstForCatchUps = try first(within: catchUpBytes)
    }
    flushed.isSparse = held.ownBytes <= min(Self.smallLogBytes, held.heldBytes / 1024)
    if held.heldBytes > Self.releasedBytes,
      let kept = try first(within: held.heldBytes - Self.releasedBytes)
    {
      flushed.index = min(index, kept.previous)
    }
    flushed.transferBudget.bytes = transferBytes
    let part = max(1, transferBytes / TransferBudget.parts)
    for bytes in stride(from: part, to: min(held.heldBytes, transferBytes), by: part) {
      flushed.transferBudget.marks.append(try first(within: bytes) ?? index.next)
    }
    return flushed
  }
}
