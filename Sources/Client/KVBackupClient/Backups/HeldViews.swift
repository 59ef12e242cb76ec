internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVState

/// Reads the cp views of a valid cut from any replica that has them. Throws a `BackupCut.Problem`
/// if none delivers a group's view.
final class HeldViews {
  var reader: ViewReader
  private let holds: [GroupID: LogIndex]
  private let leaders: [GroupID: NodeID]
  /// The map before the cut, until the meta group's view has been read.
  private var map: ClusterMap
  /// The nodes that have failed to deliver a page. They are tried last, with a longer timeout.
  var failed: Set<NodeID> = []

  init(_ cut: BackupCut, leaders: [GroupID: NodeID], map: ClusterMap, reader: ViewReader) {
    holds = cut.holds
    self.leaders = leaders
    self.map = map
    self.reader = reader
  }

  /// Returns the cluster map at the cut.
  func readMap() async throws -> ClusterMap {
    map = try await onAnyReplica(of: .meta) { node in
      var rest: ByteReader = try await readHeld(.meta, on: node, from: nil).rest
      return try ClusterMap(from: &rest)
    }
    return map
  }

  /// Passes a partition's pages to `consume` until they end or it returns false. `begin` precedes
  /// the first page, and runs again if another replica must start over.
  func read(
    _ partition: PartitionID, from start: KeyName?, begin: () throws -> Void,
    consume: (BackupPage, GroupProgress) throws -> Bool
  ) async throws -> GroupProgress {
    let group = GroupID(partition: partition)
    return try await onAnyReplica(of: group) { node in
      try begin()
      var next: KeyName? = start
      while true {
        let (page, state, _) = try await readHeld(group, on: node, from: next)
        next = page.next
        guard try consume(page.content, state), next != nil else { return state }
      }
    }
  }

  private func onAnyReplica<Value>(of group: GroupID, _ body: (NodeID) async throws -> Value)
    async throws -> Value
  {
    let leader = leaders[group].map { [$0] } ?? []
    let nodes = leader + (map.replicaSet(of: group)?.nodes ?? []).filter { !leader.contains($0) }
    var errors: [ViewReader.Unavailable] = []
    for node in nodes.filter({ !failed.contains($0) }) + nodes {
      reader.indispensable = nodes.count == 1 ? [node] : failed
      do {
        return try await body(node)
      } catch let error as ViewReader.Unavailable {
        failed.insert(node)
        errors.removeAll { $0.node == node }
        errors.append(error)
      }
    }
    let reasons: [String] = errors.map { "node \($0.node.rawValue): \($0.reason)" }
    // The leader took a view when it confirmed the hold, unless it had no slot.
    throw BackupCut.Problem(
      "no replica delivered its view (\(reasons.joined(separator: "; ")))",
      lacksViews: errors.contains { $0.lacksView && leader.contains($0.node) })
  }

  /// Reads a page, and checks that the view is at the group's hold entry. A resent hold commits a
  /// second entry, at which a replica replaces its view.
  private func readHeld(_ group: GroupID, on node: NodeID, from start: KeyName?)
    async throws -> (page: ViewReader.Page, state: GroupProgress, rest: ByteReader)
  {
    let page = try await reader.read(group, .cp, on: node, from: start)
    var rest = ByteReader(page.state)
    let state = try GroupMetaFormat.progress(from: &rest)
    guard state.index == holds[group] else {
      throw ViewReader.Unavailable(node: node, reason: "its view is not at the hold entry")
    }
    return (page, state, rest)
  }
}
