internal import KVBase

/// The planted faults of the cuts that multi-gets and scans read.
package enum CutFault: String, PlantedFault {
  case needsUnchecked = "a client accepts positions that a reply's needs exceed"
  case partsIgnored = "a read in a cut ignores the prepared parts on its keys"
  case votesOutsideCut = "a read shows a part although another vote lies outside its cut"
  case secondCopyShown = "a read shows a copy of a part that the commit does not name"
  case markUnchecked = "a read uses the current state although the mark is beyond its cut"
  case finishKeepsMark = "the finish of a committed part does not move the mark"
  case localWriteKeepsMark = "a write of several keys in one partition does not move the mark"
  case restoreKeepsMark = "a start from a copied directory does not move the mark"
  case needsNotStored = "a replica forgets its needs when it restarts"
  case markNotStored = "a replica forgets its marks when it restarts"
  case unconfirmedPosition = "any replica supplies the position of a cut"
  case positionNotReached = "any replica serves a cut, even before it has reached its position"
  case viewsBelowFloor = "the search for a cut uses views from before the read began"
  case pagesKept = "a client keeps the pages of positions that were not a valid cut"
  case viewsNotRecorded = "a replica saves no views during the search for a cut"
}
