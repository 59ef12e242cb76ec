package import KVBase
package import KVCommand

/// Call these methods on the apply thread.
extension StateMachines {
  /// Performs a step of a cut that reads no records. A group has no result if it is not open, or if
  /// the earlier results have `Limits.pageBytes` together.
  package func perform(_ cut: CutReader, in keyspace: KeyspaceID, of groups: [GroupID])
    throws(StorageError) -> [AppliedRead?]
  {
    let command = ReadCommand.multiGet(keyspace: keyspace, keys: [])
    var planner = planner(for: cut)
    var bytes = 0
    return try groups.map { (group) throws(StorageError) in
      guard bytes < Limits.pageBytes, let state = published.withLock({ $0[group] }) else {
        return nil
      }
      let plan = try planner.plan(command, of: group, state)
      bytes += plan.status.pageBytes
      return (plan.saved?.state ?? state).refusalOfReads ?? plan.resultWithoutRecords
    }
  }

  /// Returns a part whose finish a read in a cut must wait for. Until then, the read's result is
  /// `AppliedRead.awaitsPart`.
  package func blocker(of command: ReadCommand, in group: GroupID, _ cut: CutReader)
    throws(StorageError) -> PreparedPart?
  {
    guard cut.request.step == .read, let state = published.withLock({ $0[group] }),
      let partition = group.partition, let position = cut.request.positions.position(of: partition),
      state.parts.contains(where: { $0.version <= position })
    else { return nil }
    var planner = planner(for: cut)
    return try planner.plan(command, of: group, state).blocker
  }

  func planner(for cut: CutReader) -> CutPlanner {
    CutPlanner(cut, savedViews, current: LazyView(store.makeView))
  }

  /// Saves the claimed states that the applier's batch is about to replace.
  @inline(never) func saveClaimedStates() throws(StorageError) {
    var view = LazyView(store.makeView)
    func save(_ group: GroupID, next: CutTable?) throws(StorageError) {
      for views in savedViews.keyspaces(of: group) {
        let mark = next?.mark(of: views.keyspace)
        guard views.needsView(before: mark), let state = published.withLock({ $0[group] }),
          state.refusalOfReads == nil
        else { continue }
        try savedViews.change(views.keyspace, of: group) { (views) throws(StorageError) in
          try views.save(state, before: mark, &view)
        }
      }
    }
    for slot in applier.touched {
      try save(groups.groups[slot], next: groups[slot: slot].transactions.cuts)
    }
    // Only a later step may move the mark, but the first one makes the state unreadable.
    for group in applier.stepped { try save(group, next: nil) }
  }
}
