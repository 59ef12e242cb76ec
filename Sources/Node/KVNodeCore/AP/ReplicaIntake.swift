internal import KVBase
internal import KVQuorum

/// What others send a replica to be written: it is taken into the log, refused, or left for later.
enum ReplicaIntake {
  /// The state has as much to apply as may wait in memory: nothing more is taken on.
  static func isBehind(
    _ log: borrowing QuorumLog, _ node: borrowing QuorumNode, _ context: borrowing ShardContext
  ) -> Bool {
    log.backlogBytes > node.backlogLimit(ofOne: context.backlogLimit)
  }

  /// Takes a coordinator's write into the log; an answer where that can be given at once.
  static func store(
    _ record: KeyedRecord, _ floor: HybridTime, _ operation: UInt64, _ from: ReplicaID,
    isPeriodic: Bool, now: Now, _ log: inout QuorumLog, _ hints: inout HintDelivery,
    _ node: inout QuorumNode, _ context: borrowing ShardContext
  ) -> QuorumMessage.UpdateAnswer? {
    let latest = record.record.latest
    guard latest > node.heeded(log.fence),
      node.clock.observe(latest, physical: now.wallMilliseconds)
    else { return .refused }
    guard !context.isLogFull, !context.isUnderPressure, !isBehind(log, node, context) else {
      return .overloaded
    }
    hints.changed(record)
    let answer = QuorumMessage.Body.updateAnswer(operation: operation, .stored)
    log.append(
      .update(record, floor: floor, hints: []), then: isPeriodic ? nil : .send(answer, to: from),
      isEarly: isPeriodic)
    return isPeriodic ? .stored : nil
  }

  static func merge(
    _ records: [KeyedRecord], floor: HybridTime, _ transfer: UInt64, _ from: ReplicaID, now: Now,
    _ log: inout QuorumLog, _ hints: inout HintDelivery, _ node: inout QuorumNode,
    _ context: borrowing ShardContext
  ) {
    // Delayed, never failed: it comes again when there is room and the clocks agree.
    guard !isBehind(log, node, context) else { return }
    for record in records {
      guard node.clock.observe(record.record.latest, physical: now.wallMilliseconds) else { return }
    }
    for record in records { hints.changed(record) }
    log.append(
      node.merge(records, floor: floor), then: .send(.mergeAnswer(transfer: transfer), to: from))
  }

  /// Takes over the sender's stable time, before anything that came with it is judged or merged.
  /// False where that can't be.
  static func follow(
    _ message: QuorumMessage, _ place: ReplicaPlace, now: Now, _ alarms: inout UInt64,
    _ log: inout QuorumLog, _ node: inout QuorumNode, _ outputs: inout NodeOutputs
  ) -> Bool {
    // One that is too far ahead is not taken over; what it came with is judged by itself.
    _ = node.clock.observe(message.clock, physical: now.wallMilliseconds)
    guard message.stable > log.stable, node.takesCommitsFirst else { return true }
    // The move may have ended, and a round without this replica. Its fence proves nothing then: it
    // may be of a round that never came to its end. An acknowledgement depends on no stable time.
    if place.set.isJoint, message.epoch > place.set.epoch {
      return if case .updateAnswer = message.body { true } else { false }
    }
    if log.fence >= message.stable {
      log.append(.commit(message.stable))
      return true
    }
    guard !place.isExplained(message) else { return false }
    alarms += 1
    outputs.events.append(
      .note(
        .error,
        "\(message.partition): \(message.from) is stable through \(message.stable), and this "
          + "replica was never asked: what it says is ignored"))
    return false
  }
}
