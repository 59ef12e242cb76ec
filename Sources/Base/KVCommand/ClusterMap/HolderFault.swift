internal import KVBase

/// The planted faults of held writes. See Sources/Node/KVAPEngine/HeldWrites/README.md.
package enum HolderFault: String, PlantedFault {
  case marksIgnored = "the stable time passes a write that a holder has not delivered"
  case unheardHolderSkipped = "a replica ignores a holder whose mark it does not know"
  case acknowledgedUnsynced = "a holder acknowledges a write before it is durable"
  case deliveryUnsynced = "a replica confirms a held write before it is durable"
  case deliveryGetsNewVersion = "a held write gets a new version when it is delivered"
  case claimCoversEarlier = "a held sibling supersedes the holder's earlier siblings"
  case copyFencesHeldWrites = "a new replica refuses the held writes that are older than its copy"
  case sessionIgnoresHolders = "a session reads a dropped key while its write is still held"
}
