internal import KVBase

/// The planted faults of held writes. See docs/internals/held-writes.md.
package enum HolderFault: String, PlantedFault {
  case marksIgnored = "the stable time passes a write that a holder has not delivered"
  case unheardHolderSkipped = "a replica ignores a holder whose mark it does not know"
  case markOfPredecessor = "the mark of a node's earlier listing counts for its current one"
  case markAboveUnsynced = "a holder's mark passes a write that is not acknowledged yet"
  case markAboveCeiling = "a holder's mark passes the durable ceiling of its clock"
  case markBeforeRemoval = "a holder's mark passes a write before its removal is durable"
  case noHandshake = "a holder accepts writes before the other nodes know its listing"
  case handshakeUnflushedMap = "a node confirms a listing that it would forget in a crash"
  case handshakeWithoutClocks = "a holder opens with a clock that is behind a write fence"
  case acknowledgedUnsynced = "a holder acknowledges a write before it is durable"
  case deliveryUnsynced = "a replica confirms a held write before it is durable"
  case deliveryIgnoresFence = "a replica accepts a held write that is below its write fence"
  case deliveryGetsNewVersion = "a held write gets a new version when it is delivered"
  case lateWriteDropped = "a holder discards a write that the replicas have refused as too old"
  case claimCoversEarlier = "a held sibling supersedes the holder's earlier siblings"
  case unlistedWithoutClosing = "a holder is unlisted before it has stopped accepting writes"
  case copyFencesHeldWrites = "a new replica refuses the held writes that are older than its copy"
  case repairWithoutExchange = "a repair round lets a move finish without comparing the replicas"
  case backupAsksAfterViews = "a backup asks the holders only after it has taken its views"
}
