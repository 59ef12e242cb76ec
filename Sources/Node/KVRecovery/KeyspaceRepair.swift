internal import KVBase
package import KVCommand

/// Reconciles the keyspaces of the surviving cluster map with the partitions, whose logs may be
/// ahead of the meta group's.
package struct KeyspaceRepair: Sendable {
  /// Records of one keyspace that a partition holds.
  struct Holding: Hashable, Sendable {
    var keyspace: KeyspaceID
    /// The conflict policy of ap records, or `nil` for cp records.
    var policy: ConflictPolicy?
    /// The partition that holds the cp records.
    var partition: PartitionID?
    /// Whether one of their keys hashes to another partition.
    var isPinned = false
    var history: HistorySettings?

    fileprivate func fits(_ descriptor: KeyspaceDescriptor) -> Bool {
      policy == (descriptor.mode == .ap ? descriptor.apSettings.conflict : nil)
        && descriptor.pinnedPartition.map { $0 == partition } ?? !isPinned
        && descriptor.history?.retentionSeconds == history?.retentionSeconds
        // After a start from a copy, the head's first revision can exceed the descriptor's.
        && (descriptor.history?.firstRevision ?? 0) <= (history?.firstRevision ?? 0)
    }
  }

  package private(set) var map: ClusterMap
  /// Keyspaces that have records but were not in the map. Their names and settings are lost.
  package private(set) var added: [KeyspaceDescriptor] = []
  /// Keyspaces of the map that a partition has dropped.
  package private(set) var removed: [KeyspaceDescriptor] = []

  /// - Parameter mentioned: Further IDs that new keyspaces must not get.
  init(_ surviving: ClusterMap, holdings: [Holding], dropped: [KeyspaceID], mentioned: [KeyspaceID])
  {
    map = surviving
    // A partition that has dropped only the replaced keyspace has seen the end of the swap.
    if let staged = map.staged, staged.isSwapping,
      dropped.contains(where: { $0 == staged.replaced }),
      !dropped.contains(staged.descriptor.id)
    {
      map.publishStaged()
    }
    // The entry that published a staged keyspace may be lost, so its records are recovered too.
    map.staged = nil
    for id in dropped { map.dropped.insert(id) }
    removed = map.keyspaces.filter { map.dropped.contains($0.id) }
    map.keyspaces.removeAll { removed.contains($0) }
    for id in Set(holdings.map(\.keyspace)).sorted() where !map.dropped.contains(id) {
      let held = holdings.filter { $0.keyspace == id }
      // The descriptor may come from an uncommitted entry that a later leader has replaced.
      if let known = map.keyspace(id), held.contains(where: { $0.fits(known) }) { continue }
      add(id, policy: held.first?.policy, pinnedBy: held.first(where: \.isPinned))
    }
    // A grant on a replaced descriptor would apply to the records of another keyspace.
    let gone = Set((added + removed).map(\.id))
    map.access.removeGrants(on: gone.contains)
    if let highest = (holdings.map(\.keyspace) + dropped + mentioned).max() {
      map.nextKeyspace = max(map.nextKeyspace, KeyspaceID(highest.rawValue + 1))
    }
  }

  private mutating func add(_ id: KeyspaceID, policy: ConflictPolicy?, pinnedBy holding: Holding?) {
    var name = "recovered-\(id.rawValue)"
    while map.keyspace(named: name) != nil { name += "_" }
    var descriptor = KeyspaceDescriptor(
      id: id, name: name, mode: policy == nil ? .cp : .ap,
      apSettings: APSettings(conflict: policy ?? .lastWriteWins))
    descriptor.pinnedPartition = holding?.partition
    descriptor.history = holding?.history
    map.keyspaces = (map.keyspaces.filter { $0.id != id } + [descriptor]).sorted { $0.id < $1.id }
    if policy != nil { map.hasHadAPKeyspace = true }
    added.append(descriptor)
  }
}
