package import KVBase

/// The follower's side: handles appends, heartbeats and snapshots from the current term's leader.
extension RaftCore {
  /// Accepts `leader` as the leader of the current term. If the term already has another leader,
  /// reports a protocol violation and returns false.
  private mutating func follow(
    _ leader: ReplicaID, now: Instant, into outputs: inout RaftOutputs
  ) -> Bool {
    switch roleState {
    case .follower(leader): break
    case .leader:
      return protocolViolation("two leaders in one term: replicas \(id) and \(leader)")
    case .follower(let other?):
      return protocolViolation("two leaders in one term: replicas \(other) and \(leader)")
    case .follower(nil), .preCandidate, .candidate:
      becomeFollower(term: persistent.term, leader: leader, now: now, into: &outputs)
    }
    election.recordLeaderContact(now: now)
    return true
  }

  // MARK: Entries

  mutating func handleAppend(
    _ request: RaftMessage.AppendRequest, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    guard follow(from, now: now, into: &outputs), isWellFormed(request) else { return }
    guard !volatile.isInstalling, !volatile.needsSnapshot else {
      outputs.send(
        .heartbeatResponse(.init(round: request.round, condition: volatile.condition)),
        term: persistent.term, to: from)
      return
    }
    // All logs agree up to the commit index (Raft paper §5.4.3), so check only later indexes.
    if request.previousIndex > volatile.commitIndex,
      persistent.log.term(at: request.previousIndex) != request.previousTerm
    {
      reject(request, from: from, into: &outputs)
      return
    }
    if RaftFault.truncateOnEveryAppend.isPlanted { truncateOverlap(request, into: &outputs) }
    let acceptsEntries = !volatile.condition.contains(.refusesEntries)
    switch persistent.merge(
      acceptsEntries ? request.entries : [], commitIndex: volatile.commitIndex, into: &outputs)
    {
    case .done:
      if acceptsEntries { volatile.received(request.entries, logEnd: persistent.log.lastIndex) }
    case .conflict(let index, let committedTerm, let receivedTerm):
      _ = protocolViolation(
        "conflict with a committed entry: entry \(index) was committed with term "
          + "\(committedTerm), but the leader sent an entry with term \(receivedTerm)")
      return
    }
    // Entries that were dropped because of backpressure must not be acknowledged. In that case,
    // acknowledge only the entry before them, which passed the log consistency check.
    let end = acceptsEntries ? request.entries.count : 0
    let match = max(request.previousIndex + end, volatile.commitIndex)
    advanceCommit(to: min(request.commit, match), into: &outputs)
    outputs.send(
      .appendResponse(
        .init(
          outcome: .accepted(match: match), round: request.round, condition: volatile.condition)),
      term: persistent.term, to: from, after: entriesPersistToken)
  }

  private var entriesPersistToken: PersistToken? {
    if RaftFault.acknowledgeBeforeDurable.isPlanted { return nil }
    return persistent.durability.outstanding
  }

  /// Planted fault: truncates the uncommitted entries that `request` overlaps.
  private mutating func truncateOverlap(
    _ request: RaftMessage.AppendRequest, into outputs: inout RaftOutputs
  ) {
    guard let first = request.entries.first?.index, first > volatile.commitIndex,
      first <= persistent.log.lastIndex
    else { return }
    persistent.truncate(after: first.previous, into: &outputs)
  }

  /// Checks that the request's indexes are contiguous, its terms do not decrease, and its
  /// configurations decode. A request that fails the check comes from a faulty peer and is dropped.
  private func isWellFormed(_ request: RaftMessage.AppendRequest) -> Bool {
    var index = request.previousIndex
    var term = request.previousTerm
    for position in request.entries.indices {
      let entryTerm = request.entries[position].term
      guard request.entries[position].index == index.next, entryTerm >= term,
        entryTerm <= persistent.term
      else { return false }
      if request.entries[position].kind == .configuration,
        GroupConfiguration.decode(request.entries[position].payload) == nil
      {
        return false
      }
      index = index.next
      term = entryTerm
    }
    return true
  }

  /// Rejects an append, with a hint for where the leader should retry. The hint lets the leader
  /// back up one step per conflicting term instead of one per entry (Raft paper, end of §5.3).
  private func reject(
    _ request: RaftMessage.AppendRequest, from: ReplicaID, into outputs: inout RaftOutputs
  ) {
    let agree = persistent.log.highestIndex(
      upTo: request.previousIndex, termAtMost: request.previousTerm)
    // The leader's log contains every committed entry, so the logs agree up to the commit index.
    let hint = max(agree, volatile.commitIndex)
    let rejected = RaftMessage.AppendResponse.Outcome.rejected(
      previousIndex: request.previousIndex, hint: hint,
      hintTerm: persistent.log.term(at: hint) ?? .zero)
    outputs.send(
      .appendResponse(
        .init(outcome: rejected, round: request.round, condition: volatile.condition)),
      term: persistent.term, to: from, after: persistent.durability.outstandingHardState)
  }

  mutating func handleHeartbeat(
    _ heartbeat: RaftMessage.Heartbeat, from: ReplicaID, now: Instant,
    into outputs: inout RaftOutputs
  ) {
    guard follow(from, now: now, into: &outputs) else { return }
    let response = respond(to: heartbeat, now: now)
    // A correct leader caps the commit index at the last entry that it knows this replica has. An
    // index beyond the end of the log can only come from a faulty peer and is ignored.
    if heartbeat.commit <= persistent.log.lastIndex {
      advanceCommit(to: heartbeat.commit, into: &outputs)
    }
    // The response extends the leader's lease, so it is held until the term is durable. A replica
    // that restarted without any stored term would not withhold its vote during the lease.
    outputs.send(
      .heartbeatResponse(response), term: persistent.term, to: from,
      after: persistent.durability.outstandingHardState)
  }

  /// Handles a heartbeat of the current term as `receive` would, if the only output is a response
  /// that may be sent at once. Returns that response, or `nil` without any effect.
  package mutating func respondAtOnce(
    to heartbeat: RaftMessage.Heartbeat, from: ReplicaID, now: Instant
  ) -> RaftMessage.HeartbeatResponse? {
    guard roleState.knownLeader == from,
      heartbeat.commit <= volatile.commitIndex, persistent.durability.outstandingHardState == nil
    else { return nil }
    election.recordLeaderContact(now: now)
    return respond(to: heartbeat, now: now)
  }

  private mutating func respond(
    to heartbeat: RaftMessage.Heartbeat, now: Instant
  ) -> RaftMessage.HeartbeatResponse {
    volatile.leaderCommit = heartbeat.leaderCommit
    if let stamp = echoed(by: heartbeat, now: now) {
      volatile.noteLeaderCommit(heartbeat.leaderCommit, asOf: stamp, now: now)
    }
    return .init(
      round: heartbeat.round, condition: volatile.condition, stamp: volatile.stamp(at: now))
  }

  private func echoed(by heartbeat: RaftMessage.Heartbeat, now: Instant) -> FollowerStamp? {
    if RaftFault.ageFromArrival.isPlanted, heartbeat.echo != nil {
      return volatile.stamp(at: now)
    }
    return heartbeat.echo
  }

  /// Advances the commit index. A follower passes the index reported by the leader. The leader
  /// passes the highest index that a majority has stored.
  mutating func advanceCommit(to index: LogIndex, into outputs: inout RaftOutputs) {
    guard index <= persistent.log.lastIndex else {
      _ = protocolViolation("commit index \(index) exceeds last index \(persistent.log.lastIndex)")
      return
    }
    if volatile.advanceCommit(to: index) { outputs.commitAdvanced = true }
  }

  // MARK: Snapshots

  mutating func handleSnapshotOffer(
    from: ReplicaID, term: Term, index: LogIndex, snapshotTerm: Term, now: Instant,
    into outputs: inout RaftOutputs
  ) -> Bool {
    guard admits(term) else { return false }
    guard term >= persistent.term else {
      outputs.send(.heartbeatResponse(.init(round: 0)), term: persistent.term, to: from)
      return false
    }
    if term > persistent.term {
      becomeFollower(term: term, leader: from, now: now, into: &outputs)
    }
    guard follow(from, now: now, into: &outputs) else { return false }
    if isNeeded(snapshot: index, term: snapshotTerm) { return true }
    // The log already has all entries of the snapshot. They are committed, because a snapshot
    // covers only committed entries.
    advanceCommit(to: index, into: &outputs)
    outputs.send(
      .appendResponse(
        .init(
          outcome: .accepted(match: volatile.commitIndex), round: 0,
          condition: volatile.condition.intersection(.quarantined))),
      term: persistent.term, to: from, after: persistent.durability.outstanding)
    return false
  }

  /// Returns whether a snapshot is needed: it ends after the commit index, and the log lacks its
  /// last entry (Raft paper §7). A quarantined replica needs any that is not older than its state.
  package func isNeeded(snapshot index: LogIndex, term: Term) -> Bool {
    if isQuarantined { return index >= volatile.dispatchedIndex }
    return index > volatile.commitIndex && persistent.log.term(at: index) != term
  }

  /// Returns whether a needed snapshot replaces only the state. The log then has the snapshot's
  /// last entry, and the replica may have acknowledged later ones.
  package func keepsLog(atSnapshot index: LogIndex, term: Term) -> Bool {
    if RaftFault.rebuildDropsEntries.isPlanted, index >= volatile.commitIndex { return false }
    return persistent.log.term(at: index) == term
  }

  /// Acknowledges an installed snapshot, so that replication can continue after `index`. The leader
  /// need not be the sender, because its log has every committed entry.
  func acknowledgeSnapshot(_ index: LogIndex, into outputs: inout RaftOutputs) {
    guard let leader = roleState.knownLeader else { return }
    outputs.send(
      .appendResponse(.init(outcome: .accepted(match: index), round: 0)), term: persistent.term,
      to: leader, after: persistent.durability.outstandingHardState)
  }
}
