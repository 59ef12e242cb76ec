internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// Admission control for the writes that a replica receives. Each write is appended to the log,
/// rejected, or dropped for the sender to retry.
enum ReplicaIntake {
  /// Whether the apply backlog exceeds its memory limit. If so, the replica accepts no more writes.
  static func isBacklogFull(
    _ log: borrowing APLog, _ node: borrowing APSharedState, _ host: NodeStatus
  ) -> Bool {
    log.backlogBytes > node.backlogLimit(perReplica: host.backlogLimit)
  }

  /// Validates an update from a coordinator and appends it to the log. Returns the response if it
  /// can be sent immediately, or `nil` if it will be sent once the update is durable and applied.
  static func store(
    _ record: KeyedRecord, _ floor: HybridTime, _ operation: UInt64, _ from: ReplicaID,
    isPeriodic: Bool, now: Now, _ log: inout APLog, _ hints: inout HintDelivery,
    _ node: inout APSharedState, _ host: NodeStatus
  ) -> APMessage.UpdateResult? {
    let latest = record.record.latest
    guard latest > (PlantedFault.fenceIgnored.isPlanted ? .zero : log.fence),
      node.clock.observe(latest, physical: now.wallMilliseconds)
    else { return .refused }
    guard !host.isLogFull, !host.isUnderPressure, !isBacklogFull(log, node, host) else {
      return .overloaded
    }
    hints.changed(record)
    let answer = APMessage.Body.updateAnswer(operation: operation, .stored)
    log.append(
      .update(record, floor: floor, hints: []), then: isPeriodic ? nil : .send(answer, to: from),
      isEarly: isPeriodic)
    return isPeriodic ? .stored : nil
  }

  static func merge(
    _ records: [KeyedRecord], floor: HybridTime, _ transfer: UInt64, _ from: ReplicaID, now: Now,
    _ log: inout APLog, _ hints: inout HintDelivery, _ node: inout APSharedState, _ host: NodeStatus
  ) {
    // Drop the merge without a response. The sender retries until the apply backlog has shrunk and
    // the clocks agree.
    guard !isBacklogFull(log, node, host) else { return }
    for record in records {
      guard node.clock.observe(record.record.latest, physical: now.wallMilliseconds) else { return }
    }
    for record in records { hints.changed(record) }
    let records = PlantedFault.pieceMergedAsWhole.isPlanted ? records.map(lastSibling) : records
    // `floor` is the sender's stable time. The sender counts every version up to it as seen.
    let floor = PlantedFault.floorNotSeen.isPlanted ? .zero : floor
    log.append(
      .merge(records, floor: floor), then: .send(.mergeAnswer(transfer: transfer), to: from))
  }

  /// Planted fault: drops all siblings of a record except the last.
  private static func lastSibling(of keyed: KeyedRecord) -> KeyedRecord {
    var piece = keyed
    piece.record.live = Array(piece.record.live.suffix(1))
    return piece
  }

  /// Adopts the sender's stable time (up to which all replicas agree) if it is higher than the
  /// local one. This must happen before the message's contents are validated or merged. Returns
  /// false if the time cannot be adopted and the message must be ignored.
  static func adoptStableTime(
    _ message: APMessage, _ membership: ReplicaMembership, now: Now, _ alarms: inout UInt64,
    _ log: inout APLog, _ node: inout APSharedState, _ outputs: inout NodeOutputs
  ) -> Bool {
    // Ignore a sender's clock that is too far ahead. The message's records are checked separately.
    _ = node.clock.observe(message.clock, physical: now.wallMilliseconds)
    guard message.stable > log.stable, !PlantedFault.commitNotTakenFirst.isPlanted else {
      return true
    }
    // The sender knows a newer replica set. The move may have ended, and the sender's stable time
    // may come from an anti-entropy round without this replica. The local write fence does not
    // prove that this replica took part, because it may belong to a round that never completed.
    // Accept only update acknowledgements, which do not depend on a stable time.
    if membership.set.isJoint, message.epoch > membership.set.epoch {
      return if case .updateAnswer = message.body { true } else { false }
    }
    if log.fence >= message.stable {
      log.append(.commit(message.stable))
      return true
    }
    guard !membership.isExplainedByMove(message) else { return false }
    alarms += 1
    outputs.events.append(
      .note(
        .error,
        "\(message.partition): ignoring a message from replica \(message.from): it claims that all "
          + "replicas have converged up to time \(message.stable), but this replica did not take "
          + "part in that anti-entropy round"))
    return false
  }
}
