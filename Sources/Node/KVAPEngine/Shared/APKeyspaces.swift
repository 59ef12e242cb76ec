internal import KVBase
internal import KVCommand

/// The ap engine's view of the keyspaces in the last cluster map.
struct APKeyspaces: Sendable {
  /// IDs of the ap keyspaces, including a staged one, sorted.
  private(set) var ids: [KeyspaceID] = []
  /// Whether there is an ap keyspace or an ap replica move. If not, clocks need not be compared.
  private(set) var areUsed = false
  private(set) var areRestoring = false
  private var cpIDs: [KeyspaceID] = []
  /// `nil` until the first map arrives.
  private(set) var dropped: KeyspaceIDSet?

  func isDropped(_ id: KeyspaceID) -> Bool { dropped?.contains(id) ?? false }

  /// Adopts `map`, and returns the newly dropped keyspaces whose records the replicas must delete.
  mutating func update(from map: ClusterMap) -> [KeyspaceID] {
    // Also drop keyspaces that this node never saw in a cluster map, because other coordinators may
    // have written to them on this node. A backup's dropped keyspaces were never in this cluster.
    let gone =
      map.restore == nil
      ? map.dropped.subtracting(dropped ?? map.dropped, limit: .max).filter { !cpIDs.contains($0) }
      : ids.filter(map.dropped.contains)
    dropped = map.dropped
    let all = map.keyspaces + (map.staged.map { [$0.descriptor] } ?? [])
    ids = all.filter { $0.mode == .ap }.map(\.id).sorted()
    cpIDs = all.filter { $0.mode == .cp }.map(\.id)
    areUsed =
      !ids.isEmpty || map.replicaSets.contains { $0.move != nil && $0.move?.stage != .ready }
    areRestoring = map.restore != nil
    return gone
  }
}
