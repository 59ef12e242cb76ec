internal import KVBase

/// The planted faults of watches.
package enum WatchFault: String, PlantedFault {
  /// A watch continues from the oldest change that a node has, although its cursor is older.
  case watchSkipsGap
  /// A watch delivers the changes at its cursor again.
  case watchRepeatsChange
  /// A watch continues from a cursor of a history that a restore has discarded.
  case watchIgnoresHistory
  /// A watch by revision continues past revisions whose events the feed does not have.
  case watchSkipsRevisions
}
