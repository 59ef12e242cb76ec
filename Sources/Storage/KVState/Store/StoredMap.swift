package import KVBase
package import KVCommand

/// The cluster map in a store, for a reader that has not opened the log.
package struct StoredMap {
  package let map: ClusterMap
  package let appliedIndex: LogIndex

  /// Returns `nil` unless the store has exactly one copy of the meta group's state, because only
  /// the log records the current generation.
  package init?(in view: some StateView) throws(StorageError) {
    let all = StateKey.range(of: .meta)
    guard let row = try view.firstRow(from: all.from, to: all.to),
      let key = try? StateKey(cpRow: row),
      try view.firstRow(from: key.range.to, to: all.to) == nil,
      let state = try GroupState.load(.meta, key.generation, from: view, limits: ReplicaLimits()),
      let map = state.meta
    else { return nil }
    self.map = map
    appliedIndex = state.progress.index
  }
}
