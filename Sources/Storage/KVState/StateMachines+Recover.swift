package import KVBase
internal import KVCommand

/// What a crash has left of a replica that is no longer on the node.
package struct LeftState: Hashable, Sendable {
  package var group: GroupID
  /// The last one.
  package var generation: Generation
}

extension StateMachines {
  /// Deletes what the store has of groups of which the log knows nothing, at a node's start. That
  /// is durable only later: until then another crash brings it back, so a new replica must not
  /// begin with a generation that is among it.
  package func removeLeft(besides known: [GroupID]) throws(StorageError) -> [LeftState] {
    let view = try store.makeView()
    var left: [LeftState] = []
    var from = Bytes(StateKey(GroupID(0), Generation(0)).prefix)
    let end = Bytes(StateKey(GroupID(.max), Generation(.max)).prefix + [0xFF])
    while let first = try view.firstRow(from: from, to: end) {
      let group = try Self.key(of: first).group
      let all = StateKey.range(of: group)
      if !known.contains(group),
        let last = try view.firstRow(from: all.from, to: all.to, descending: true)
      {
        left.append(LeftState(group: group, generation: try Self.key(of: last).generation))
        try remove(group)
      }
      from = all.to
    }
    groupsAtStart = known
    return left
  }

  private static func key(of row: Bytes) throws(StorageError) -> StateKey {
    do throws(WireError) {
      return try StateKey(cpRow: row)
    } catch {
      throw .damaged("a row of the state: \(error)")
    }
  }

  /// Opens the state of a replica that the log has recovered, at a node's start. The state is
  /// always at or behind the log, since nothing is applied before it is durable there, and at or
  /// beyond the log's base, since the log forgets only what the state has flushed. A state that was
  /// never flushed is made anew, and the log is replayed from its begin.
  ///
  /// - Parameters:
  ///   - log: the entries kept: from the one after the first bound to the second one.
  ///   - configuration: the one in force at the log's base.
  package func recover(
    _ group: GroupID, generation: Generation, log: (base: LogIndex, last: LogIndex),
    configuration: GroupConfiguration?
  ) throws(StorageError) -> GroupStatus {
    #if PlantedFaults
      replayedThrough[group] = log.last
    #endif
    guard let status = try open(group, generation: generation) else {
      guard log.base == .zero, let configuration else {
        throw .damaged(
          "the state of group \(group) is missing, and its log begins only after entry "
            + "\(log.base): " + "\(DirectoryAdvice.lostData)")
      }
      return try create(
        group, generation: generation, configuration: configuration,
        meta: group == .meta ? .unformed : nil)
    }
    guard status.appliedIndex >= log.base, status.appliedIndex <= log.last else {
      throw .damaged(
        "the state of group \(group) is at entry \(status.appliedIndex), and its log holds "
          + "\(log.base.next) to \(log.last): they are not of one directory: "
          + "\(DirectoryAdvice.mixed)")
    }
    return status
  }
}
