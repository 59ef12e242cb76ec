internal import KVBase

/// The planted faults of archives. Unit tests catch them, because the simulator has no archives.
enum ArchiveFault: String, PlantedFault {
  case chunkTagIgnored = "a chunk is accepted although its tag does not match"
  case chunkPositionIgnored = "a seal does not cover the chunk's number, so chunks can be exchanged"
}
