package import KVBase
package import KVLog

/// Describes a group whose state has been flushed, and how much of the log the group may retain.
///
/// All groups of a node share one log, so an entry that one group retains prevents recycling of all
/// later segments. Retention is therefore measured as a distance in the shared log and not in the
/// group's own bytes. A group may not retain entries beyond that distance for other replicas, even
/// if they need them. An unreachable follower thus costs only its own group a snapshot and does not
/// affect other groups.
package struct FlushedGroup: Sendable {
  package var group: GroupID
  /// The index up to which the state is durable.
  package var index: LogIndex
  /// The group's first entry within the part of the log that may be retained for followers, or
  /// `nil` if the group has no entry in that part.
  package var firstForFollowers: LogIndex?
  /// Like `firstForFollowers`, but for the part retained for a follower that is receiving or has
  /// just received a snapshot.
  package var firstForTransfers: LogIndex?

  package init(
    group: GroupID, index: LogIndex, firstForFollowers: LogIndex?, firstForTransfers: LogIndex?
  ) {
    self.group = group
    self.index = index
    self.firstForFollowers = firstForFollowers
    self.firstForTransfers = firstForTransfers
  }
}

extension NodeConfiguration {
  /// Builds the response to `NodeOutputs.flushState` from the flushed indexes and the log.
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
}

extension NodeConfiguration {
  /// Returns the oldest log positions that may be retained for lagging followers and for followers
  /// that receive a snapshot.
  func firstKept(before end: LogPosition) -> (forFollowers: LogPosition, forTransfers: LogPosition)
  {
    (
      end.stepping(back: logKeepBytes),
      end.stepping(back: max(logKeepBytes, Limits.transferLogBytes))
    )
  }
}

extension LogPosition {
  fileprivate func stepping(back bytes: Int) -> LogPosition {
    LogPosition(rawValue - min(rawValue, UInt64(bytes)))
  }
}
