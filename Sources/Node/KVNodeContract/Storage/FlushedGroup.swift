package import KVBase

/// Tells a group that its state has been flushed to disk, and which of its log entries it may still
/// keep for followers.
///
/// All groups of a node append to one shared log. If one group keeps an old entry, no later segment
/// of that log can be reused. A group may therefore keep entries for followers only within a fixed
/// number of bytes from the end of the shared log. A follower that needs older entries gets a
/// snapshot instead, so one unreachable follower does not affect the other groups.
package struct FlushedGroup: Sendable {
  package var group: GroupID
  /// The index of the last log entry that the flushed state includes.
  package var index: LogIndex
  /// The oldest entry that the group may keep for lagging followers: its first entry within the
  /// last `logKeepBytes` of the node's shared log. `nil` if the group has no entry that recent.
  package var firstForFollowers: LogIndex?
  /// The oldest entry that the group may keep for a follower that is receiving or has just received
  /// a snapshot: its first entry within the last `max(logKeepBytes, NodeLimits.transferLogBytes)`
  /// bytes of the node's shared log. `nil` if the group has no entry that recent.
  package var firstForTransfers: LogIndex?
  /// Whether the node is shrinking its log. Only a leader then keeps entries for lagging followers.
  package var isTrimming = false

  package init(
    group: GroupID, index: LogIndex, firstForFollowers: LogIndex?, firstForTransfers: LogIndex?
  ) {
    self.group = group
    self.index = index
    self.firstForFollowers = firstForFollowers
    self.firstForTransfers = firstForTransfers
  }
}
