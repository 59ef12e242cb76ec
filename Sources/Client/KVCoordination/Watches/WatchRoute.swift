internal import KVBase
internal import KVCommand
internal import KVWire

/// Chooses the replica that a watch polls for one partition.
///
/// The watch stays on a replica while that serves it, but follows a hint to the leader, which
/// applies changes first. After a refusal it tries the other replicas, with a back-off between
/// passes.
struct WatchRoute: Sendable {
  enum Refusal: Sendable { case unavailable, tooOld, denied }

  let partition: PartitionID
  private(set) var node = NodeID(0)
  /// Whether the next poll must not wait at the node, because the last one was refused or the
  /// position needs its lineage mark.
  var isProbing = false
  var notBefore = Instant.zero
  private var replicas: [NodeID] = []
  private var refusals = Refusals()
  private var followsLeaderFrom = Instant.zero

  /// The refusals since the last successful poll.
  private struct Refusals {
    var inThisPass: [NodeID] = []
    var passes: UInt64 = 0
    var denials: Set<NodeID> = []
    var tooOld: Set<NodeID> = []
    var firstTooOld: Instant?
  }

  init(_ partition: PartitionID) { self.partition = partition }

  mutating func learn(_ view: ClusterView) {
    let group = GroupID(partition: partition)
    guard let nodes = view.map.replicaSet(of: group)?.nodes, let first = nodes.first else { return }
    replicas = nodes
    guard node == NodeID(0) else { return }
    let leader = view.leaders[Int(group.rawValue)]
    node = nodes.contains(leader) ? leader : first
  }

  /// Records a successful request. Returns `true` if the cluster map is outdated.
  mutating func served(leader: NodeID?, now: Instant) -> Bool {
    isProbing = false
    refusals = Refusals()
    guard let leader else { return false }
    guard replicas.contains(leader) else { return true }
    if now >= followsLeaderFrom { node = leader }
    return false
  }

  /// Moves to the next replica. Returns `true` if all have refused, so that the cluster map may be
  /// outdated.
  mutating func refused(_ refusal: Refusal, by refuser: NodeID, now: Instant) -> Bool {
    isProbing = true
    followsLeaderFrom = now + CoordinationLimits.leaderAvoidance
    refusals.inThisPass.append(refuser)
    if refusal == .denied { refusals.denials.insert(refuser) }
    if refusal == .tooOld {
      refusals.tooOld.insert(refuser)
      refusals.firstTooOld = refusals.firstTooOld ?? now
    }
    if let next = replicas.first(where: { !refusals.inThisPass.contains($0) }) {
      node = next
      return false
    }
    let delay = CoordinationLimits.retryDelay * (1 << min(refusals.passes, 8))
    notBefore = now + min(delay, CoordinationLimits.longestBackoff)
    refusals.passes += 1
    refusals.inThisPass = []
    node = replicas.first ?? node
    return true
  }

  /// Whether every replica has refused since the last successful poll.
  var hasTriedAll: Bool { refusals.passes > 0 }

  /// One denial is not enough, because that node may have an outdated copy of the roles.
  var isDenied: Bool { refusals.denials.count >= min(2, replicas.count) }

  /// Whether the changes are lost. This is meaningful only with a fresh cluster map.
  func isTooOld(now: Instant) -> Bool {
    guard let since = refusals.firstTooOld else { return false }
    return replicas.allSatisfy(refusals.tooOld.contains)
      || refusals.passes > 0 && now - since >= CoordinationLimits.tooOldWait
  }
}
