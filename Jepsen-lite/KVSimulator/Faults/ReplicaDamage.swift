import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire

/// Damages cp replicas, and checks that none serves a client after a verdict has named it.
///
/// The damage adds or removes one row that no client uses, so the other checks still apply. A
/// group's replicas have only two possible states at an entry, so three voters always have a
/// majority. The damage can reach that majority, directly or through a snapshot.
struct ReplicaDamage: Sendable {
  private struct Replica: Hashable {
    var group: GroupID
    var id: ReplicaID?
    var generation: Generation
  }

  /// The index of the verdict for each state that one has named. Used only for lookups.
  private var verdicts: [Replica: LogIndex] = [:]

  private static func row(of key: StateKey) -> Bytes { key.record(KeyspaceID(9999), "damage") }

  static func remove(from snapshot: inout StateSnapshot) {
    let suffix = StateKey.suffix(of: row(of: StateKey(.meta, Generation(0))))
    snapshot.rows.removeAll { $0.suffix == suffix }
  }

  static func isDamaged(_ key: StateKey, in store: MemoryState) -> Bool {
    (try? store.get(row(of: key), tier: .all)) != .absent
  }

  static func toggle(on key: StateKey, in store: MemoryState) throws(StorageError) {
    var batch = MemoryBatch()
    if isDamaged(key, in: store) {
      batch.delete(key: row(of: key))
    } else {
      var header = ByteWriter()
      RecordFormat.appendHeader(version: LogIndex(1), to: &header)
      batch.put(key: row(of: key), header: header.take(), value: "damaged")
    }
    try store.write(&batch)
  }

  mutating func applied(_ result: ApplyResult, by id: ReplicaID?) {
    guard let id, result.verdict?.value.contradicted.contains(id) == true else { return }
    let replica = Replica(group: result.group, id: id, generation: result.generation)
    verdicts[replica] = min(verdicts[replica] ?? result.index, result.index)
  }

  /// Describes the violation, if any, in a reply that a node sends.
  func problem(with reply: Reply, from node: SimulatedNode) -> String? {
    var receipt: Receipt?
    if case .read(_, let own) = reply { receipt = own }
    if case .applied(_, let own) = reply { receipt = own }
    guard let receipt, let status = node.state.machines(of: receipt.group).status(of: receipt.group)
    else { return nil }
    let id = node.replicaID(in: receipt.group)
    guard
      let verdict = verdicts[Replica(group: receipt.group, id: id, generation: status.generation)],
      receipt.index >= verdict
    else { return nil }
    return "\(node.id) served \(receipt.group) at entry \(receipt.index), although the verdict at "
      + "entry \(verdict) had named its replica"
  }

  /// Describes the groups whose voters are not all equal and usable.
  static func unhealed(_ nodes: [SimulatedNode], _ world: World) -> [String] {
    guard world.options.profile.damagesReplicas else { return [] }
    return world.observer.raft.groups.indices.compactMap { number in
      let group = GroupID(UInt32(number))
      let states = world.observer.raft.groups[number].voters.map { at -> String in
        let machines = nodes[at].state.machines(of: group)
        guard let status = machines.status(of: group) else { return "absent" }
        if status.isQuarantined { return "quarantined" }
        return isDamaged(StateKey(group, status.generation), in: machines.store)
          ? "with" : "without"
      }
      guard Set(states).count > 1 || states.contains("quarantined") else { return nil }
      return "the voters of \(group) still differ in the damaged row: \(states)"
    }
  }
}

extension SimulationProfile {
  func damagingReplicas(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.damagesReplicas = true
    profile.verifyInterval = .seconds(1)
    profile.snapshotStepNanoseconds = 10_000_000
    return profile
  }
}
