internal import KVBase

/// The planted faults of the scheduling of reads. Only unit tests catch them.
package enum ReadFault: String, PlantedFault {
  case abandonedReadsRun = "a scan keeps running after its client has left or its deadline passed"
  case userSharesIgnored = "one user can take all read threads and the whole read budget"
  case scanningWritesUnlimited = "a user's writes that read ranges are all proposed at once"
}
