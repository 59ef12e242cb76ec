import KVBase
import KVQuorum

/// A write to an ap keyspace: who has it, what its client was told, and whether it may be lost.
struct ObservedUpdate {
  let version: Version
  let record: QuorumRecord
  /// Nodes whose state was given it by an update, not by a merge.
  var holders: Set<Int> = []
  var isAcknowledged = false
  /// By one replica alone: with its disk the write may go.
  var isAtOne = false
  /// What its client had been shown, and so has superseded.
  var shown: [Version] = []
  /// Holders whose disks are gone, and whether any was lost before a round had spread the write:
  /// a node that leaves loses nothing.
  var departed: Set<Int> = []
  var hasLostHolder = false
  var isGone: Bool { isAtOne && hasLostHolder && departed == holders }
}
