internal import KVBase

/// The planted faults of counters and sets.
package enum MergeableFault: String, PlantedFault {
  case runSurvivesRestart = "a coordinator continues a counter's run after a restart"
  case totalFromReadOnly = "an increment ignores the increments that are still in flight"
  case runNeverEnds = "a coordinator continues a counter's run after its end"
  case olderTotalKept = "a merge keeps the older total of a counter's run"
  case foldBeforeEnd = "a counter's run is folded into the base before its end"
  case runsNeverFolded = "a counter's runs are never folded into the base"
  case foldIgnoresDelete = "the deleted part of a counter's run is folded into the base"
  case deletesAddUp = "two deletes of a counter subtract the same increments twice"
  case deleteKeepsEndedRuns = "a delete keeps the runs of a counter that have ended"
  case deleteDropsOpenRuns = "a delete drops the runs of a counter that it has not seen"
  case deleteBelowRead = "a counter's delete omits the runs that end just after it"
  case deletePurgedEarly = "a counter's delete is purged before its runs have ended"
  case laterDeleteReplaces = "a later delete of a counter replaces one that has seen more"
  case addSkippedIfPresent = "adding a member to a set writes nothing if the member is present"
  case removeByTime = "removing a member from a set also removes the additions it has not seen"
}
