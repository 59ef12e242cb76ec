package import KVBase
internal import KVCommand
internal import KVState

/// A survivor's ap replica of one partition.
struct SurvivingAPReplica: Sendable {
  /// The survivor's position in the list of survivors.
  var survivor: Int
  var node: NodeID
  var status: APStatus
  /// The partition's replicas in the survivor's own cluster map.
  var replicas: ReplicaSet?

  /// A copy ends with a write fence (`ReplicaCopy`), so a new replica without one is incomplete.
  fileprivate var isHalfCopied: Bool {
    guard status.fence == .zero, let replicas else { return false }
    return replicas.incoming.contains { $0.node == node }
      || !replicas.voters.contains { $0.node == node }
  }
}

/// The ap replicas whose records are merged to recover a partition.
package struct APChoice: Sendable {
  let replicas: [SurvivingAPReplica]
  /// Whether the replicas were still copying the partition, so that any record may be missing.
  package let isPartial: Bool

  /// Returns `nil` if no survivor has a replica. A blank voter counts only if no replica has data:
  /// it shows that the partition may simply be empty.
  init?(among all: [SurvivingAPReplica]) {
    let copied = all.filter { !$0.isHalfCopied }
    let copying = all.filter(\.isHalfCopied)
    let preferred = [
      copied.filter { !$0.status.isBlank }, copying.filter { !$0.status.isBlank }, copied,
    ]
    guard let chosen = preferred.first(where: { !$0.isEmpty }) else { return nil }
    replicas = chosen
    isPartial = chosen.contains(where: \.isHalfCopied)
  }

  package var nodes: [NodeID] { replicas.map(\.node) }
  /// Every write up to this time survives.
  package var stable: HybridTime { replicas.map(\.status.stable).max() ?? .zero }
}
