internal import KVBackup
internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Collects the replies of the nodes to a request about their ap views, and predicts whether those
/// views suffice. Only `BackupCopier` can decide that, because it has the cluster map of the cut.
struct ViewReplies: Sendable {
  /// The epochs of the ap replicas on each node that has responded.
  private(set) var epochs: [NodeID: [Epoch?]] = [:]
  /// The time until the last of those replies.
  private(set) var time: TimeAmount = .zero
  /// The error of a node that has no slot for a view.
  private(set) var slotRefusal: String?
  private let map: ClusterMap
  /// A move can advance the epochs after `map` was fetched, so a newer epoch counts as current.
  private var prediction = BackupCut()

  /// `map` is the cluster map before the cut.
  init(_ map: ClusterMap) { self.map = map }

  mutating func add(_ outcome: Outcome, from node: NodeID, after elapsed: TimeAmount) {
    if case .rejected(let failure) = outcome, failure.code == .failedPrecondition {
      slotRefusal = "node \(node.rawValue): \(failure.message)"
    }
    guard case .backup(.replicas(let list)) = outcome else { return }
    epochs[node] = list
    time = elapsed
    let sets: ArraySlice<ReplicaSet> = map.replicaSets.dropFirst()
    prediction.apViews[node] = zip(list, sets).map { epoch, set in
      epoch.map { min($0, set.apEpoch) }
    }
  }

  /// Returns the reason why the views do not suffice, if there is one.
  func problem(allowsGap: Bool) -> BackupCut.Problem? {
    do throws(BackupCut.Problem) {
      for partition in map.partitionIDs {
        _ = try prediction.apSources(of: partition, in: map, allowsGap: allowsGap)
      }
      return nil
    } catch {
      return error
    }
  }
}
