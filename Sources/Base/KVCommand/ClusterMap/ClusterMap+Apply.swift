package import KVBase

extension ClusterMap {
  /// Applies a meta group command. Increments the epoch if the command changed the map.
  ///
  /// Revisions come from the entry's wall time, because log time stands still after a clock that
  /// was ahead has been corrected.
  package mutating func apply(
    _ command: MetaCommand, logTimeMilliseconds time: UInt64 = 0, wallMilliseconds: UInt64 = 0
  ) -> CommandResult {
    if restore != nil, command.conflictsWithRestore { return .restoreRefused(.inProgress) }
    defer { holders = HolderListing.reconciled(with: self) }
    return switch command {
    case .createKeyspace(let name, let mode, let quorum):
      createKeyspace(name, mode, quorum, at: time)
    case .createPinnedKeyspace(let name): createPinnedKeyspace(name, history: nil, at: time)
    case .createHistoryKeyspace(let name, let seconds):
      createPinnedKeyspace(
        name,
        history: HistorySettings(
          retentionSeconds: seconds,
          firstRevision: formerKeyspaces.firstRevision(of: name, atMilliseconds: wallMilliseconds)),
        at: time)
    case .dropKeyspace(let name): dropKeyspace(name)
    case .setDefaultLevel(let name, let level): changeSettings(of: name) { $0.level = level }
    case .setSloppy(let name, let isSloppy): changeSettings(of: name) { $0.isSloppy = isSloppy }
    case .unlistHolder(let node, let listing): unlist(node, listing)
    case .setReplication(let factor): setReplication(factor)
    case .recordBackup: recordBackup(atMilliseconds: wallMilliseconds)
    case .registerMember(let member): register(member)
    case .addMember(let member): add(member)
    case .removeMember(let node): remove(node)
    case .replaceMember(let node, let directoryID): replace(node, directoryID)
    case .drainMember(let node):
      member(node)?.state == .leaving ? .memberRefused(.leaving) : setState(of: node, to: .drained)
    case .undrainMember(let node): setState(of: node, to: .active)
    case .setZone(let node, let zone): setZone(of: node, to: zone)
    case .preferLeaders(let choices): setPreferredLeaders(choices)
    case .gatherLeaders(let node): gatherLeaders(on: node)
    case .gatherLeadersInZone(let zone, let choices): gatherLeaders(in: zone, choices)
    case .pauseMoves(let isPaused): pauseMoves(isPaused)
    case .limitMoves(let atOnce, let rate): limitMoves(atOnce: atOnce, bytesPerSecond: rate)
    case .abortMoves: abortMoves()
    case .abortMove(let group, let number): abort(group, number)
    case .move(let group, let voters, let learners): move(group, voters, learners)
    case .advanceMove(let group, let number, let stage): advance(group, number, to: stage)
    case .completeMove(let group, let number): completeMove(group, number)
    case .deleteMember(let node): deleteMember(node, atMilliseconds: wallMilliseconds)
    case .bootstrap(let map): bootstrap(map)
    case .access(let command): changeAccess(command, atMilliseconds: wallMilliseconds)
    }
  }

  /// Applies a version entry of the meta group.
  package mutating func raise(to new: ClusterVersion) {
    guard isBootstrapped, new > version else { return }
    version = new
    advanceEpoch()
  }

  /// Skips the epochs and keyspace IDs that a discarded lineage may have used, and that a running
  /// client may still have in its map. `threshold` is the time of the restore in microseconds.
  package mutating func skipDiscardedLineage(upTo threshold: UInt64) {
    // A name that returns discards nothing, and each skip adds a range to `dropped`.
    guard isBootstrapped, threshold != formerKeyspaces.versionThreshold else { return }
    formerKeyspaces.isIncomplete = true
    epoch = Epoch(max(epoch.rawValue + 1, threshold / 1000))
    // The seconds since 2020 stay below the limit of keyspace IDs until 2088.
    let seconds = max(threshold / 1_000_000, 1_577_836_800) - 1_577_836_800
    nextKeyspace = max(nextKeyspace, KeyspaceID(UInt32(min(seconds, (1 << 31) - (1 << 24)))))
  }

  mutating func advanceEpoch() { epoch = Epoch(epoch.rawValue + 1) }

  private mutating func createKeyspace(
    _ name: String, _ mode: KeyspaceMode, _ quorum: APSettings, pinnedTo: PartitionID? = nil,
    history: HistorySettings? = nil, at time: UInt64
  ) -> CommandResult {
    guard KeyspaceDescriptor.problem(withName: name) == nil else { return .invalidName }
    if let existing = keyspace(named: name) { return .keyspaceExists(existing) }
    if staged?.descriptor.name == name { return .restoreRefused(.inProgress) }
    if mode == .ap, !hasHadAPKeyspace, isChangingMembers { return .memberRefused(.moving) }
    let count = keyspaces.count + (staged == nil ? 0 : 1)
    guard count < MapLimits.keyspaces, !nextKeyspace.isInternal else { return .tooManyKeyspaces }
    var descriptor = KeyspaceDescriptor(
      id: nextKeyspace, name: name, mode: mode, apSettings: quorum)
    descriptor.pinnedPartition = pinnedTo
    descriptor.history = history
    // Keyspace IDs are never reused, so that an in-flight entry for a dropped keyspace cannot
    // modify a newer keyspace.
    nextKeyspace = KeyspaceID(nextKeyspace.rawValue + 1)
    keyspaces.append(descriptor)
    formerKeyspaces.created(descriptor, atMilliseconds: time)
    if mode == .ap { hasHadAPKeyspace = true }
    advanceEpoch()
    return .keyspace(descriptor)
  }

  private mutating func createPinnedKeyspace(
    _ name: String, history: HistorySettings?, at time: UInt64
  ) -> CommandResult {
    if history != nil, !version.rules.allowsHistoryKeyspaces {
      return .transactionRefused(.idempotencyKeysUnsupported)
    }
    guard version.rules.allowsTransactions else { return .transactionRefused(.oldVersion) }
    var counts = [Int](repeating: 0, count: partitions)
    for partition in keyspaces.compactMap(\.pinnedPartition) {
      counts[Int(partition.rawValue)] += 1
    }
    let emptiest = counts.indices.min { counts[$0] < counts[$1] } ?? 0
    let partition =
      formerKeyspaces.entry(named: name)?.pinnedPartition ?? PartitionID(UInt16(emptiest))
    return createKeyspace(name, .cp, APSettings(), pinnedTo: partition, history: history, at: time)
  }

  /// Removes the keyspace from the map and returns its descriptor. Each group still has to delete
  /// the keyspace's records.
  private mutating func dropKeyspace(_ name: String) -> CommandResult {
    guard let index = keyspaces.firstIndex(where: { $0.name == name }) else {
      return .noSuchKeyspace
    }
    let descriptor = removeKeyspace(at: index)
    // The drop is more recent than the restore that was to replace the keyspace.
    if staged?.replaced == descriptor.id { discardStaged() }
    advanceEpoch()
    return .keyspace(descriptor)
  }

  @discardableResult
  mutating func removeKeyspace(at index: Int) -> KeyspaceDescriptor {
    let descriptor = keyspaces.remove(at: index)
    dropped.insert(descriptor.id)
    if version.rules.recordsFormerKeyspaces { formerKeyspaces.dropped(descriptor) }
    access.removeGrants { $0 == descriptor.id }
    return descriptor
  }

  private mutating func changeSettings(of name: String, _ change: (inout APSettings) -> Void)
    -> CommandResult
  {
    guard let at = keyspaces.firstIndex(where: { $0.name == name }) else { return .noSuchKeyspace }
    let old = keyspaces[at].apSettings
    if keyspaces[at].mode == .ap { change(&keyspaces[at].apSettings) }
    // The name may belong to another keyspace than when the command was validated.
    if keyspaces[at].apSettings.problem != nil { keyspaces[at].apSettings = old }
    if keyspaces[at].apSettings != old { advanceEpoch() }
    return .keyspace(keyspaces[at])
  }

  private mutating func unlist(_ node: NodeID, _ listing: Epoch) -> CommandResult {
    guard let holder = holder(node), holder.epoch == listing, holder.isClosing else { return .done }
    holders.removeAll { $0.node == node }
    advanceEpoch()
    return .done
  }

  private mutating func setReplication(_ factor: UInt8) -> CommandResult {
    guard factor != replication, MapLimits.replicationFactors.contains(Int(factor)) else {
      return .done
    }
    replication = factor
    advanceEpoch()
    return .done
  }

  /// The time is the entry's, so that one correct clock repairs the record of a wrong one.
  private mutating func recordBackup(atMilliseconds time: UInt64) -> CommandResult {
    lastBackupMilliseconds = time
    advanceEpoch()
    return .done
  }

  /// Records a member's data directory ID and address. Returns `directoryIDConflict` if the ID was
  /// banned, another ID is recorded, or the node is not a member.
  private mutating func register(_ member: MemberRecord) -> CommandResult {
    guard let at = members.firstIndex(where: { $0.node == member.node }) else {
      return .directoryIDConflict(recorded: 0)
    }
    let recorded = members[at].directoryID
    guard !isBanned(member.directoryID, of: member.node) else {
      return .directoryIDConflict(recorded: recorded)
    }
    guard recorded == 0 || recorded == member.directoryID else {
      return .directoryIDConflict(recorded: recorded)
    }
    var known = members[at]
    known.directoryID = member.directoryID
    if !member.address.isEmpty { known.address = member.address }
    guard known != members[at] else { return .done }
    members[at] = known
    advanceEpoch()
    return .done
  }

  private mutating func changeAccess(_ command: AccessCommand, atMilliseconds time: UInt64)
    -> CommandResult
  {
    do throws(AccessRefusal) {
      let table = try AccessEditor.table(after: command, in: self)
      guard table != access else { return .done }
      access = table
      if case .removeUser(let name) = command {
        revokeCertificates(of: .user(name), atMilliseconds: time)
      }
      advanceEpoch()
      return .done
    } catch {
      return .accessRefused(error)
    }
  }

  private mutating func bootstrap(_ first: ClusterMap) -> CommandResult {
    guard first.isBootstrapped else { return .done }
    if !isBootstrapped {
      self = first
    } else if clusterID == 0, first.clusterID != 0 {
      clusterID = first.clusterID
      advanceEpoch()
    }
    return .done
  }
}
