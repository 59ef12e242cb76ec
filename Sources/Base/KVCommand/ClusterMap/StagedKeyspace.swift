package import KVBase

/// A keyspace that is being restored into a running cluster. It has an ID and has reserved its
/// name, but no request can reach it. See Sources/Client/KVBackupClient/Restores/README.md.
package struct StagedKeyspace: Hashable, Sendable {
  /// See `RestoreState.attempt`.
  package var attempt: Epoch
  package var descriptor: KeyspaceDescriptor
  /// The listed keyspace of the same name. Always `nil` before the fourth cluster version.
  package var replaced: KeyspaceID?
  /// Whether all rows are loaded, and `replaced` may have a `KeyspaceFence`.
  package var isSwapping = false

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
  package func obstacle(toStaging new: KeyspaceDescriptor, replacing replaced: KeyspaceID?)
    -> CommandResult?
  {
    let existing = keyspace(named: new.name)
    guard existing?.id == replaced else {
      return existing.map(CommandResult.keyspaceExists) ?? .restoreRefused(.outdated)
    }
    guard restore == nil, staged == nil || staged?.descriptor.name == new.name else {
      return .restoreRefused(.inProgress)
    }
    if new.mode == .ap, isChangingMembers { return .restoreRefused(.changingMembers) }
    let hasRoom = replaced != nil || keyspaces.count < MapLimits.keyspaces
    return hasRoom && !new.id.isInternal ? nil : .tooManyKeyspaces
  }

  /// Applies a meta group entry of the restore of one keyspace.
  mutating func applyToStaged(_ entry: RestoreEntry) -> CommandResult {
    let current = staged?.attempt == entry.attempt ? staged?.descriptor : nil
    switch (entry.step, current) {
    case (.stage(let new), _):
      return stage(StagedKeyspace(attempt: entry.attempt, descriptor: new))
    case (.stageReplacement(let new, let replaced), _):
      return stage(StagedKeyspace(attempt: entry.attempt, descriptor: new, replaced: replaced))
    case (.beginSwap, .some) where staged?.replaced != nil:
      guard staged?.isSwapping == false else { return .done }
      staged?.isSwapping = true
    case (.publish(let id), nil) where keyspace(id) != nil: return .done
    case (.publish(let id), let new?) where new.id == id:
      guard staged?.replaced == nil || staged?.isSwapping == true else {
        return .restoreRefused(.outdated)
      }
      // The rows of an ap keyspace went only to the replicas of the attempt's epoch.
      guard new.mode == .cp || replicaSets.dropFirst().allSatisfy({ $0.apEpoch <= entry.attempt })
      else { return .restoreRefused(.changingMembers) }
      publishStaged()
    case (.abort, .some): discardStaged()
    default: return .restoreRefused(.outdated)
    }
    advanceEpoch()
    return .done
  }

  private mutating func stage(_ new: StagedKeyspace) -> CommandResult {
    let keyspace = new.descriptor
    // A duplicate is refused too, because it may be from another command with another backup.
    guard new.attempt == epoch, keyspace.id == nextKeyspace else {
      return .restoreRefused(.outdated)
    }
    guard hasPartition(of: keyspace) else { return .restoreRefused(.invalidRows) }
    if let obstacle = obstacle(toStaging: keyspace, replacing: new.replaced) { return obstacle }
    discardStaged()
    staged = new
    nextKeyspace = KeyspaceID(keyspace.id.rawValue + 1)
    if keyspace.mode == .ap { hasHadAPKeyspace = true }
    advanceEpoch()
    return .done
  }

  /// Lists the staged keyspace. It takes over the grants of the one that it replaces.
  package mutating func publishStaged() {
    guard let published = staged.take() else { return }
    let new = published.descriptor
    if let at = keyspaces.firstIndex(where: { $0.id == published.replaced }) {
      access.moveGrants { $0 == published.replaced ? new.id : $0 }
      removeKeyspace(at: at)
    }
    keyspaces.insert(new, at: keyspaces.count { $0.id < new.id })
    // The restore has raised the versions itself.
    formerKeyspaces.created(new, atMilliseconds: 0)
  }

  /// The replicas then delete its rows like those of any dropped keyspace.
  mutating func discardStaged() {
    if let id = staged.take()?.descriptor.id { dropped.insert(id) }
  }
}
