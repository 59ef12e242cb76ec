package import KVBase
package import KVLog
internal import KVNodeContract

extension NodeConfiguration {
  /// Builds the response to `NodeOutputs.flushState`. `applied` has the last flushed entry of each
  /// group. The response adds the oldest entries that each group may keep for its followers.
  package func flushed(
    _ applied: [(group: GroupID, index: LogIndex)], log: borrowing some LogStore
  ) throws(StorageError) -> NodeInput {
    let (followers, transfers) = firstKept(before: log.end)
    var flushed: [FlushedGroup] = []
    flushed.reserveCapacity(applied.count)
    for (group, index) in applied {
      flushed.append(
        FlushedGroup(
          group: group, index: index,
          firstForFollowers: try log.firstIndex(of: group, at: followers),
          firstForTransfers: try log.firstIndex(of: group, at: transfers)))
    }
    return .stateFlushed(flushed)
  }

  /// Returns the oldest byte offsets in the node's log that may be kept for followers.
  /// `forFollowers` applies to lagging followers, and `forTransfers` to followers that are being
  /// sent a snapshot.
  func firstKept(before end: LogPosition) -> (forFollowers: LogPosition, forTransfers: LogPosition)
  {
    (
      end.stepping(back: logKeepBytes),
      end.stepping(back: max(logKeepBytes, NodeLimits.transferLogBytes))
    )
  }
}

extension LogPosition {
  fileprivate func stepping(back bytes: Int) -> LogPosition {
    LogPosition(rawValue - min(rawValue, UInt64(bytes)))
  }
}
