internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVState

/// Performs the steps of a batch of hints, whose progress `HintDelivery` tracks: looks up the
/// hinted keys, reads their records, sends them, and removes the acknowledged hints.
enum HintedHandoff {
  /// Drops the hints for former replicas, and looks up the next batch for each reachable target.
  static func startBatches(
    on local: inout LocalReplica, using shared: inout APSharedState, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    for hinted in local.appliedStatus.hints where !local.set.replicas.contains(hinted.replica) {
      local.dropHints(for: hinted.replica)
    }
    let backlogs = local.appliedStatus.hints
    guard !backlogs.isEmpty else { return }
    let peers = status.peers
    let partition: PartitionID = local.partition
    let due = local.hints.begin(
      backlogs, { peers.connection(to: $0.node) != nil },
      hasTurn: { shared.hintTurns.allows($0, in: partition) }, delay: peers.network.transferDelay,
      now: shared.now.instant)
    for (backlog, after) in due {
      let replica: ReplicaID = backlog.replica
      let limit: Int = local.hints.batchKeys(
        for: replica, limit: min(HintTurns.batchKeys(of: backlog), shared.limits.hintBatchKeys))
      let query = APQuery.hints(replica, after: after, limit: limit)
      let lookup: APLog.DeferredAction = .query(query, .hints(replica))
      // A new pass would find the last batch of the previous one until its removal is applied.
      guard let ready = after == nil ? local.whenApplied(lookup) : lookup else { continue }
      local.run(ready, using: &shared, given: status, into: &outputs)
    }
  }

  /// Handles the result of a lookup. Returns the query for the keys' records if it can run now.
  static func found(
    _ names: [KeyName], more: Bool, for replica: ReplicaID, on local: inout LocalReplica
  ) -> APLog.DeferredAction? {
    local.hints.found(names, more: more, for: replica)
    guard !names.isEmpty else { return nil }
    // Read the records once all earlier writes are applied. `HintDelivery` tracks later writes.
    return local.whenApplied(.query(.records(names), .hintRecords(replica, names)))
  }

  /// Returns the message that delivers the records of the hinted keys `names`.
  static func batch(
    of records: [KeyedRecord], named names: [KeyName], to replica: ReplicaID,
    on local: inout LocalReplica, now: Instant
  ) -> APMessage.Body {
    let number = local.hints.send(names, records, to: replica, now: now)
    return .merge(transfer: Transfer.hint(number).number, records)
  }

  /// Removes the delivered hints. Returns true if the pass continues, in which case the caller
  /// starts the next batch without waiting for a tick.
  static func delivered(
    _ number: UInt64, to replica: ReplicaID, on local: inout LocalReplica
  ) -> Bool {
    let names = local.hints.delivered(number, to: replica)
    if !names.isEmpty { local.append(.hintsDone(replica, names)) }
    return local.hints.isInPass(replica) && local.serves
  }
}
