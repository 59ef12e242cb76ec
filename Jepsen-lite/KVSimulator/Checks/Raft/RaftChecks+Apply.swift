package import KVBase
import KVCommand
package import KVLog
package import KVState

extension RaftChecks {
  // MARK: Durability and apply

  package mutating func persisted(_ number: UInt64, by node: NodeID) {
    let at = Int(node.rawValue) - 1
    writes[at].durable = number
    for group in groups.indices { groups[group].replicas[at].persisted(number) }
  }

  /// Checks entries that a node applied. Returns the positions in `request.entries` of the entries
  /// that no replica had applied before.
  package mutating func applied(
    _ request: ApplyRequest, _ result: ApplyResult, by node: NodeID
  ) -> Range<Int> {
    let at = Int(node.rawValue) - 1
    let group = Int(request.group.rawValue)
    for entry in request.entries {
      let index = entry.index.rawValue
      defer { checkCommitted(group, at, index: index, EntryFingerprint(entry)) }
      if groups[group].replicas[at].appliesAfterRemoval(index) { continue }
      let replica = groups[group].replicas[at]
      if index != replica.appliedIndex + 1 {
        report(
          .applyOrder,
          "\(name(at)) applied entry \(index) of g\(group) out of order, after entry "
            + "\(replica.appliedIndex)")
      }
      if index > replica.durableLast {
        report(
          .applyOrder,
          "\(name(at)) applied entry \(index) of g\(group), but its log is only durable up to "
            + "entry \(replica.durableLast)")
      }
      groups[group].replicas[at].appliedIndex = index
      groups[group].replicas[at].backlog.applied(through: index)
    }
    groups[group].replicas[at].isQuarantined = result.isQuarantined
    checkDigest(group, at, index: result.index.rawValue, digest: result.digest)
    return compareResults(request, result, group, at)
  }

  /// Checks that a follower accepts new entries only while its committed but unapplied entries are
  /// within the size limit. The check allows twice the limit, because the replica and this checker
  /// measure that size differently. For example, they differ on entries that the replica proposed
  /// while it was the leader.
  mutating func checkBacklog(_ group: Int, _ node: Int, _ entries: [LogEntry]) {
    let replica = groups[group].replicas[node]
    // A new leader writes its first entry before it reports its role.
    let author = groups[group].leaders[entries[0].term.rawValue] ?? node
    guard !replica.isLeader, !replica.isQuarantined, author != node else { return }
    let bytes = replica.backlog.bytes(committedThrough: replica.commitClaimed)
    if bytes > 2 * backlogBytes {
      report(
        .applyBacklog,
        "\(name(node)) accepted entry \(entries[0].index) of g\(group) with an apply backlog of "
          + "\(bytes) bytes; the limit is \(backlogBytes)")
    }
    groups[group].replicas[node].backlog.wrote(entries)
  }

  /// Returns the number of entries, over all groups, that a node knows to be committed but has not
  /// applied.
  func unappliedEntries(on node: Int) -> UInt64 {
    groups.reduce(0) { sum, group in
      let replica = group.replicas[node]
      let known = min(replica.commitClaimed, replica.last)
      return sum + (known > replica.appliedIndex ? known - replica.appliedIndex : 0)
    }
  }

  /// Checks that apply is deterministic: every replica must return the same result for an entry as
  /// the first replica did.
  private mutating func compareResults(
    _ request: ApplyRequest, _ result: ApplyResult, _ group: Int, _ node: Int
  ) -> Range<Int> {
    let count = request.entries.count
    guard let first = request.entries.first, result.results.count == count else { return 0..<0 }
    var slot = Int(first.index.rawValue) - 1
    for at in 0..<count {
      if slot == groups[group].results.count {
        groups[group].results += result.results[at...]
        return at..<count
      }
      if slot < groups[group].results.count,
        groups[group].results[slot] != result.results[at]
      {
        report(
          .stateMachineSafety,
          "entry \(slot + 1) of g\(group) returned \(result.results[at]) on \(name(node)), but "
            + "\(groups[group].results[slot]) on another replica")
      }
      slot += 1
    }
    return 0..<0
  }

  /// Compares a replica's chained hash of all applied entries with that of other replicas at
  /// `index`.
  package mutating func checkDigest(_ group: Int, _ node: Int, index: UInt64, digest: UInt64) {
    guard let known = groups[group].digests[index] else {
      groups[group].digests[index] = digest
      return
    }
    if known != digest {
      report(
        .stateMachineSafety,
        "state digests of g\(group) at index \(index) differ between \(name(node)) and a peer")
    }
  }

  /// Checks that a restarted node has replayed only committed entries. Call it before `recovered`.
  mutating func checkReplay(_ node: NodeID, _ id: GroupID, through applied: LogIndex) {
    let at = Int(node.rawValue) - 1
    let group = Int(id.rawValue)
    let index = applied.rawValue
    guard index > UInt64(groups[group].committed.count) else { return }
    report(
      .stateMachineSafety,
      "\(name(at)) applied entry \(index) of g\(group) at startup, but the entry is not committed")
  }

  /// Checks that a restarted node has recovered everything that was durable in one group.
  package mutating func recovered(
    _ node: NodeID, _ id: GroupID, log: RecoveredLog, entries: [LogEntry], status: GroupStatus
  ) {
    let at = Int(node.rawValue) - 1
    let group = Int(id.rawValue)
    let before = groups[group].replicas[at]
    let lasts = log.lastIndex.rawValue
    if lasts < before.durableLast {
      report(
        .durability,
        "\(name(at)) lost durable entries of g\(group): entry \(before.durableLast) was durable, "
          + "but the recovered log ends at \(lasts)")
    }
    if log.hardState.term < before.durableHardState.term
      || (log.hardState.term == before.durableHardState.term
        && before.durableHardState.vote != nil
        && log.hardState.vote != before.durableHardState.vote)
    {
      report(
        .durability,
        "\(name(at)) lost its durable term or vote in g\(group) across a restart; the durable "
          + "term was \(before.durableHardState.term)")
    }
    if let generation = before.durableGeneration, log.generation < generation {
      report(
        .durability,
        "\(name(at)) lost a durable log reset (snapshot install) of g\(group) across a restart: "
          + "it recovered state generation \(log.generation), expected at least \(generation)")
    }
    if UInt64(entries.count) != lasts - log.baseIndex.rawValue {
      report(
        .durability,
        "\(name(at)) recovered entries \(log.baseIndex.rawValue + 1) to \(lasts) of g\(group), "
          + "but only \(entries.count) are readable")
    }
    let marks = entries.map { EntryFingerprint($0) }
    compareDisk(group, at, log, marks)
    groups[group].replicas[at].recover(
      base: log.baseIndex.rawValue, baseTerm: log.baseTerm.rawValue, marks: marks,
      hardState: log.hardState, generation: log.generation,
      applied: status.appliedIndex.rawValue)
    groups[group].replicas[at].isQuarantined = status.isQuarantined
    if status.appliedIndex > .zero {
      checkDigest(group, at, index: status.appliedIndex.rawValue, digest: status.digest)
    }
    // A configuration without voters is a placeholder for a log that has no configuration yet.
    for stated in log.configurations
    where !stated.configuration.voters.isEmpty && !isReplaced(stated.index.rawValue, group, at) {
      checkConfiguration(
        stated.configuration, asOf: stated.index.rawValue, group, at, "the recovered log")
    }
    if !status.configuration.voters.isEmpty {
      checkConfiguration(
        status.configuration, asOf: status.appliedIndex.rawValue, group, at,
        "the recovered state")
    }
  }

  /// Whether the replica's entry at `index` differs from the committed entry.
  private func isReplaced(_ index: UInt64, _ group: Int, _ node: Int) -> Bool {
    guard index > 0, index <= UInt64(groups[group].committed.count),
      let mark = groups[group].replicas[node].fingerprint(at: index)
    else { return false }
    return mark != groups[group].committed[Int(index) - 1].fingerprint
  }

  /// Checks that a restart lost no replica. `found` lists the groups that the node recovered; all
  /// other groups must have had no durable state on the node.
  package mutating func recovered(_ node: NodeID, only found: [GroupID]) {
    let at = Int(node.rawValue) - 1
    for group in groups.indices where !found.contains(GroupID(UInt32(group))) {
      let before = groups[group].replicas[at]
      if before.durableGeneration != nil || before.durableHardState.term > .zero {
        report(
          .durability,
          "\(name(at)) lost its replica of g\(group) across a restart; it was durable up to entry "
            + "\(before.durableLast) and term \(before.durableHardState.term)")
      }
      groups[group].replicas[at] = ReplicaView()
      groups[group].disks[at] = DurableLog()
    }
  }

  /// Returns the applied index of `group` on each node, for the final convergence check.
  package func appliedIndexes(of group: Int) -> [UInt64] {
    groups[group].replicas.map(\.appliedIndex)
  }
}
