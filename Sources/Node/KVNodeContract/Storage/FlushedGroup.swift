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
  /// last `recentLogBytes` of the node's shared log. `nil` if the group has no entry that recent.
  package var firstForFollowers: LogIndex?
  /// The oldest entry that the group may keep for a follower that is receiving or has just received
  /// a snapshot. `nil` if the group has no entry within `transferBudget`.
  package var firstForTransfers: LogIndex?
  /// The oldest entry that the group may keep for a follower that is known to need it. `nil` if a
  /// snapshot is cheaper, or if the operator has fixed the size of the log.
  package var firstForCatchUps: LogIndex?
  package var transferBudget: TransferBudget = TransferBudget()
  /// Whether the group has few entries, which keep many bytes of other replicas on disk.
  package var isSparse: Bool = false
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

/// The size of the log that may be kept for snapshot transfers, divided into equal parts.
package struct TransferBudget: Sendable {
  package static var parts: Int { 32 }

  package var bytes: Int = 0
  /// The group's first entry within the last part of the log, within the last two parts, and so on.
  /// The list ends at the group's oldest entry.
  package var marks: [LogIndex] = []

  package init() {}

  /// Returns the number of whole parts that it takes to keep the entries after `index`.
  package func usedParts(after index: LogIndex) -> Int { marks.count { $0 > index.next } }
}
