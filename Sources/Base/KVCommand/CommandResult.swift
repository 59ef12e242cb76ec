package import KVBase

/// The result of applying a command. It depends only on the log entry and the group's state. If a
/// client's command is executed, the result is stored in the client session, so that a retry gets
/// the same result.
package enum CommandResult: Hashable, Sendable {
  /// A put took effect, and the record has this version. Also returned for an accepted saga.
  case written(version: LogIndex)
  /// A delete took effect, or there was nothing to delete.
  case deleted(existed: Bool, version: LogIndex)
  case added(value: Int64, version: LogIndex)
  /// An append took effect. `length` is the new size of the value, in bytes.
  case appended(length: UInt32, version: LogIndex)
  /// The condition did not hold; nothing changed. `current` is the record's version, or 0 if the
  /// record does not exist.
  case conditionFailed(current: LogIndex)
  /// Adding the delta would take the counter outside its bounds; nothing changed.
  case outOfBounds(current: Int64)
  /// The record's value is not a 64-bit decimal integer; nothing changed.
  case notAnInteger
  /// The value would exceed the size limit; nothing changed. `current` is its size in bytes.
  case valueTooLong(current: UInt32)
  case keyspaceDropped
  /// The partition has no session for this client, and the client is old enough that its session
  /// may have been evicted. This attempt had no effect, and the outcome of earlier attempts is
  /// unknown. To continue, the client needs a new ID with the creation time `renewAt` (milliseconds
  /// since 1970).
  case sessionExpired(renewAt: UInt64)
  /// The sequence number is below the client's lowest unacknowledged one; rejected without effect.
  case sequenceTooLow
  /// The session would exceed `Limits.resultsPerSession` unacknowledged results; rejected without
  /// effect.
  case tooManyUnacknowledged
  /// The command was applied and has no specific result. Used for internal commands and for cluster
  /// administration.
  case done
  /// The client is new, and the creation time in its ID is later than any timestamp in the group's
  /// log. The partition already has the maximum number of such sessions, so nothing changed. To
  /// continue, the client needs a new ID with the creation time `renewAt`.
  case createdAhead(renewAt: UInt64)
  /// The sequence number was already used for a different command. Rejected without effect, as is
  /// every retry.
  case sequenceReused
  case keyspace(KeyspaceDescriptor)
  case keyspaceExists(KeyspaceDescriptor)
  case noSuchKeyspace
  case tooManyKeyspaces
  case invalidName
  /// The node's data directory ID was declared lost or differs from the recorded one, or the node
  /// is not a member.
  case directoryIDConflict(recorded: UInt64)
  /// A saga has locked the key; nothing changed.
  case locked(saga: Bytes)
  /// A saga, a saga step or an operator command for a saga was rejected.
  case sagaRefused(SagaRefusal)
  /// A membership change or a related cluster map change was rejected; nothing changed.
  case memberRefused(MemberRefusal)
  /// The saga was not started because the creation time in its ID is in the future. `milliseconds`
  /// is the current time according to the coordinator partition's log.
  case sagaAhead(milliseconds: UInt64)
  /// A step of a restore, or another command during a restore, was rejected; nothing changed.
  case restoreRefused(RestoreRefusal)
  /// A change of users or roles was rejected; nothing changed.
  case accessRefused(AccessRefusal)
  indirect case transaction(TransactionResult)
  /// A mutation of a transaction failed with this result, so the transaction changed nothing.
  /// `operation` counts from 0 in the branch that `succeeded` selects.
  indirect case transactionFailed(succeeded: Bool, operation: UInt8, CommandResult)
  case transactionRefused(TransactionRefusal)
  indirect case history(HistoryReply)
  indirect case redis(RedisResult)
  /// An encoded `ClaimedTask` for a claim, or an encoded `StepResult` in the record of a saga.
  case reported(Bytes)
  /// A worker or a signal has failed a saga's step for this reason.
  case declined(Bytes)
  /// The result of a task or a signal lacks this field, or a later step cannot use its value.
  case invalidResult(field: Bytes)
  /// The command has no final result. No session keeps this value, and no client receives it.
  case busy
}

/// The reason why a membership change or a related cluster map change was rejected.
package enum MemberRefusal: UInt8, Sendable {
  case unknown = 1
  case exists = 2
  case tooMany = 3
  case last = 4
  case moving = 5
  case notAVoter = 6
  case leaving = 7

  package var text: String {
    switch self {
    case .unknown: "no such node: list the nodes with 'kvctl members'"
    case .exists: "a node with this ID already exists: start the new node with a different --id"
    case .tooMany: "node limit reached: a cluster can have at most \(Limits.nodes) nodes"
    case .last: "cannot remove the last remaining node or the only copy of a partition"
    case .moving:
      "cannot create the first ap keyspace while replicas are moving: retry when 'kvctl moves' "
        + "shows no moves"
    case .notAVoter: "the node is not a voter in that group: list the voters with 'kvctl ring'"
    case .leaving:
      "the node is leaving the cluster: cancel the removal with 'kvctl members undrain'"
    }
  }
}

/// The reason why a saga operation was rejected: starting a saga, an operator command for a saga,
/// or a single step.
package enum SagaRefusal: UInt8, Sendable {
  case otherBody = 1
  case expired = 2
  case tooMany = 3
  case unknown = 4
  case notStuck = 5
  case recordTooLarge = 6
  case decided = 7
  case unclear = 8
  case stuck = 9
  case leased = 10
  case unusableValue = 11
  case taken = 12
  case cancelled = 13
  case claimLost = 14
  case invalidToken = 15
  case noSuchSignal = 16
  case differentSignal = 17
  case lateSignal = 18
  case notStarter = 19
  case tooManyWaiting = 20

  package var text: String {
    switch self {
    case .otherBody: "a different saga with this ID already exists"
    case .expired:
      "saga ID expired: records of sagas this old have been purged, so it is unknown whether "
        + "the saga has already run"
    case .tooMany:
      "too many unfinished sagas in this saga's coordinator partition (limit \(Limits.liveSagas), "
        + "or fewer if they are large): wait for some to finish, and resolve those listed by "
        + "'kvctl saga ls --stuck'"
    case .unknown: "the saga does not exist or has already ended"
    case .notStuck: "the saga is not stuck: it will continue without intervention"
    case .stuck:
      "the saga is stuck and cannot be aborted: use 'kvctl saga retry' or 'kvctl saga skip' for "
        + "the stuck step, or end the saga with 'kvctl saga resolve'"
    case .unclear:
      "outcome of the saga step is unknown: the key that the step writes does not exist. Either "
        + "the write never took effect, or the key was deleted afterwards. Check whether a client "
        + "deleted the key"
    case .decided:
      "cannot abort: the saga's outcome is already decided (the saga is past its pivot step or is "
        + "already being compensated)"
    case .unusableValue:
      "its value cannot be computed from the results: it is missing, too large or not an integer"
    case .taken: "the task is no longer available"
    case .cancelled:
      "the task was cancelled, because it timed out or its saga was aborted: stop working on it"
    case .claimLost: "the claim has ended, and another worker may have the task: stop working on it"
    case .invalidToken: "invalid task token: the saga has no such claim"
    case .noSuchSignal: "the saga has no signal step with this name in this keyspace"
    case .differentSignal: "the step has already received a different signal"
    case .lateSignal: "the signal is too late: the step has timed out, or the saga has rolled back"
    case .notStarter:
      "permission denied: only an administrator and the user who started the saga can abort it"
    case .tooManyWaiting:
      "too many waiting sagas or queues in this saga's coordinator partition: check the workers "
        + "with 'kvctl task ls'"
    case .leased: "a saga cannot change a key that has a lease or holds a Redis collection"
    case .recordTooLarge:
      "record too large: a saga can only change records of up to \(Limits.sagaValueBytes >> 10) KiB"
    }
  }
}

/// The category of a `CommandResult`, which tells a client whether its command took effect.
package enum Conclusion: Hashable, Sendable {
  /// The mutation took effect, or there was nothing to do. `version` comes from its log entry.
  case effective(version: LogIndex)
  /// The mutation's condition did not hold; nothing changed. `current` is the record's version.
  case conditionFailed(current: LogIndex)
  /// The mutation cannot be applied to the record's current value; nothing changed. The string
  /// gives the reason.
  case outOfRange(String)
  /// The client session check rejected this attempt without effect. An earlier attempt may have
  /// taken effect.
  case sessionRefused
  /// The client reused the sequence number of a different command; nothing changed.
  case misuse
  /// The keyspace was dropped; nothing changed.
  case keyspaceDropped
  /// The command conflicts with the current state, such as a saga's lock; nothing changed. The
  /// string gives the reason.
  case refused(String)
  /// The result of a meta group command or an internal command, rather than of a key mutation.
  case other
}

extension CommandResult {
  /// Classifies the result, so that callers need not match on individual cases.
  package var conclusion: Conclusion {
    switch self {
    case .written(let version), .deleted(_, let version), .added(_, let version),
      .appended(_, let version):
      .effective(version: version)
    case .conditionFailed(let current): .conditionFailed(current: current)
    case .outOfBounds(let current):
      .outOfRange("the sum would be out of bounds (the current value is \(current))")
    case .notAnInteger: .outOfRange("the record's value is not a 64-bit decimal integer")
    case .valueTooLong(let current):
      .outOfRange(
        "the value would become too long (currently \(current) bytes, limit \(Limits.valueBytes))")
    case .sessionExpired, .sequenceTooLow, .tooManyUnacknowledged, .createdAhead: .sessionRefused
    case .sequenceReused: .misuse
    case .keyspaceDropped: .keyspaceDropped
    case .locked(let saga):
      .refused("the record is locked by saga '\(saga.text ?? "\(saga)")': wait for the saga to end")
    case .sagaRefused(let refusal): .refused(refusal.text)
    case .declined(let reason): .refused(reason.string)
    case .invalidResult(let field):
      .refused(
        "invalid result: its field '\(field.string)' is missing or "
          + "null, or a later step cannot use it because it is too large or not an integer")
    case .memberRefused(let refusal): .refused(refusal.text)
    case .restoreRefused(let refusal): .refused(refusal.text)
    case .accessRefused(let refusal): .refused(refusal.text)
    case .transaction(let result): .effective(version: result.version)
    case .transactionFailed(_, _, let result): result.conclusion
    case .transactionRefused(let refusal): .refused(refusal.text)
    case .history(let reply):
      if case .refused(let refusal) = reply.body { .refused(refusal.text) } else { .other }
    case .sagaAhead:
      .refused("the timestamp in the saga ID is ahead of the nodes' clocks")
    case .done, .keyspace, .keyspaceExists, .noSuchKeyspace, .tooManyKeyspaces, .invalidName,
      .directoryIDConflict, .redis, .reported, .busy:
      .other
    }
  }
}
