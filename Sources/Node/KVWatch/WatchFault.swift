internal import KVBase

/// The planted faults of watches.
package enum WatchFault: String, PlantedFault {
  case watchSkipsGap = "a watch skips the changes that a node no longer has"
  case watchRepeatsChange = "a watch delivers the changes at its cursor again"
  case watchIgnoresHistory = "a watch continues from a position that a restore has discarded"
  case watchSkipsRevisions = "a watch by revision skips the events that the feed lacks"
}
