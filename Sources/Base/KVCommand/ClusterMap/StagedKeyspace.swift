package import KVBase

/// A keyspace that is being restored into a running cluster. It has an ID and has reserved its
/// name, but no request can reach it. See docs/internals/restore.md.
package struct StagedKeyspace: Hashable, Sendable {
  /// See `RestoreState.attempt`.
  package var attempt: Epoch
  package var descriptor: KeyspaceDescriptor

  /// Describes the restore to an operator.
  package var text: String {
    "keyspace '\(descriptor.name)' is being restored: wait for 'kvctl backup restore' to finish, "
      + "or run it again if it was interrupted; 'kvctl backup restore --abort' discards it"
  }

  /// Encoding: u64 attempt, `KeyspaceDescriptor`.
  func encode(into writer: inout ByteWriter) {
    writer.append(attempt.rawValue)
    descriptor.encode(into: &writer)
  }
}

extension StagedKeyspace {
  init(from reader: inout ByteReader) throws(WireError) {
    attempt = Epoch(try reader.read(UInt64.self))
    descriptor = try KeyspaceDescriptor(from: &reader)
  }
}

extension ClusterMap {
  /// The result that refuses to stage `new`, if any. A staged keyspace of that name is replaced,
  /// so that an interrupted restore can be repeated.
  package func obstacle(toStaging new: KeyspaceDescriptor) -> CommandResult? {
    if let existing = keyspace(named: new.name) { return .keyspaceExists(existing) }
    guard restore == nil, staged == nil || staged?.descriptor.name == new.name else {
      return .restoreRefused(.inProgress)
    }
    if new.mode == .ap, isChangingMembers { return .restoreRefused(.changingMembers) }
    return keyspaces.count < MapLimits.keyspaces && !new.id.isInternal ? nil : .tooManyKeyspaces
  }

  /// Applies a meta group entry of the restore of one keyspace.
  mutating func applyToStaged(_ entry: RestoreEntry) -> CommandResult {
    let current = staged?.attempt == entry.attempt ? staged?.descriptor : nil
    switch (entry.step, current) {
    case (.stage(let new), let current?) where new == current: return .done
    case (.stage(let new), nil) where entry.attempt == epoch && new.id == nextKeyspace:
      if let obstacle = obstacle(toStaging: new) { return obstacle }
      discardStaged()
      staged = StagedKeyspace(attempt: epoch, descriptor: new)
      nextKeyspace = KeyspaceID(new.id.rawValue + 1)
      if new.mode == .ap { hasHadAPKeyspace = true }
    case (.publish(let id), nil) where keyspace(id) != nil: return .done
    case (.publish(let id), let new?) where new.id == id:
      // The rows of an ap keyspace went only to the replicas of the attempt's epoch.
      guard new.mode == .cp || replicaSets.dropFirst().allSatisfy({ $0.apEpoch <= entry.attempt })
      else { return .restoreRefused(.changingMembers) }
      keyspaces.insert(new, at: keyspaces.count { $0.id < id })
      // The restore has raised the versions itself.
      formerKeyspaces.created(new, atMilliseconds: 0)
      staged = nil
    case (.abort, .some): discardStaged()
    default: return .restoreRefused(.outdated)
    }
    advanceEpoch()
    return .done
  }

  /// The replicas then delete its rows like those of any dropped keyspace.
  mutating func discardStaged() {
    if let id = staged.take()?.descriptor.id { dropped.insert(id) }
  }
}
