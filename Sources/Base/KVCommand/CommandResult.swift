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

  package var text: String {
    switch self {
    case .otherBody: "a different saga with this ID already exists"
    case .expired:
      "saga ID expired: records of sagas this old have been purged, so it is unknown whether "
        + "the saga has already run"
    case .tooMany:
      "too many unfinished sagas in this saga's coordinator partition (limit \(Limits.liveSagas)): "
        + "wait for some to finish, and resolve those listed by 'kvctl saga ls --stuck'"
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
    case .memberRefused(let refusal): .refused(refusal.text)
    case .restoreRefused(let refusal): .refused(refusal.text)
    case .accessRefused(let refusal): .refused(refusal.text)
    case .sagaAhead:
      .refused("the timestamp in the saga ID is ahead of the nodes' clocks")
    case .done, .keyspace, .keyspaceExists, .noSuchKeyspace, .tooManyKeyspaces, .invalidName,
      .directoryIDConflict:
      .other
    }
  }
}

extension CommandResult {
  /// Encoding: u8 kind, then the fields of that kind.
  package func encode(into writer: inout ByteWriter) {
    switch self {
    case .written(let version):
      writer.append(UInt8(1))
      writer.append(version.rawValue)
    case .deleted(let existed, let version):
      writer.append(UInt8(2))
      writer.append(existed)
      writer.append(version.rawValue)
    case .added(let value, let version):
      writer.append(UInt8(3))
      writer.append(value)
      writer.append(version.rawValue)
    case .conditionFailed(let current):
      writer.append(UInt8(4))
      writer.append(current.rawValue)
    case .outOfBounds(let current):
      writer.append(UInt8(5))
      writer.append(current)
    case .notAnInteger: writer.append(UInt8(6))
    case .keyspaceDropped: writer.append(UInt8(7))
    case .sessionExpired(let renewAt):
      writer.append(UInt8(8))
      writer.append(renewAt)
    case .sequenceTooLow: writer.append(UInt8(9))
    case .tooManyUnacknowledged: writer.append(UInt8(10))
    case .done: writer.append(UInt8(11))
    case .keyspace(let descriptor):
      writer.append(UInt8(12))
      descriptor.encode(into: &writer)
    case .keyspaceExists(let descriptor):
      writer.append(UInt8(13))
      descriptor.encode(into: &writer)
    case .noSuchKeyspace: writer.append(UInt8(14))
    case .tooManyKeyspaces: writer.append(UInt8(15))
    case .invalidName: writer.append(UInt8(16))
    case .directoryIDConflict(let recorded):
      writer.append(UInt8(17))
      writer.append(recorded)
    case .appended(let length, let version):
      writer.append(UInt8(18))
      writer.append(length)
      writer.append(version.rawValue)
    case .valueTooLong(let current):
      writer.append(UInt8(19))
      writer.append(current)
    case .createdAhead(let renewAt):
      writer.append(UInt8(20))
      writer.append(renewAt)
    case .sequenceReused: writer.append(UInt8(21))
    case .locked(let saga):
      writer.append(UInt8(22))
      writer.append(short: saga)
    case .sagaRefused(let refusal):
      writer.append(UInt8(23))
      writer.append(refusal.rawValue)
    case .memberRefused(let refusal):
      writer.append(UInt8(25))
      writer.append(refusal.rawValue)
    case .sagaAhead(let milliseconds):
      writer.append(UInt8(24))
      writer.append(milliseconds)
    case .restoreRefused(let refusal): writer.append(raw: [27, refusal.rawValue] as [UInt8])
    case .accessRefused(let refusal): writer.append(raw: [28, refusal.rawValue] as [UInt8])
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let kind = try reader.read(UInt8.self)
    switch kind {
    case 1: self = .written(version: LogIndex(try reader.read(UInt64.self)))
    case 2:
      let existed = try reader.readBool()
      self = .deleted(existed: existed, version: LogIndex(try reader.read(UInt64.self)))
    case 3:
      let value = try reader.read(Int64.self)
      self = .added(value: value, version: LogIndex(try reader.read(UInt64.self)))
    case 4: self = .conditionFailed(current: LogIndex(try reader.read(UInt64.self)))
    case 5: self = .outOfBounds(current: try reader.read(Int64.self))
    case 6: self = .notAnInteger
    case 7: self = .keyspaceDropped
    case 8: self = .sessionExpired(renewAt: try reader.read(UInt64.self))
    case 9: self = .sequenceTooLow
    case 10: self = .tooManyUnacknowledged
    case 11: self = .done
    case 12: self = .keyspace(try KeyspaceDescriptor(from: &reader))
    case 13: self = .keyspaceExists(try KeyspaceDescriptor(from: &reader))
    case 14: self = .noSuchKeyspace
    case 15: self = .tooManyKeyspaces
    case 16: self = .invalidName
    case 17: self = .directoryIDConflict(recorded: try reader.read(UInt64.self))
    case 18:
      let length = try reader.read(UInt32.self)
      self = .appended(length: length, version: LogIndex(try reader.read(UInt64.self)))
    case 19: self = .valueTooLong(current: try reader.read(UInt32.self))
    case 20: self = .createdAhead(renewAt: try reader.read(UInt64.self))
    case 21: self = .sequenceReused
    case 22: self = .locked(saga: try reader.readShort(limit: Limits.sagaIDBytes, what: "saga"))
    case 23:
      let raw = try reader.read(UInt8.self)
      guard let refusal = SagaRefusal(rawValue: raw) else {
        throw .unknownValue(what: "saga rejection reason", value: UInt64(raw))
      }
      self = .sagaRefused(refusal)
    case 25:
      let raw = try reader.read(UInt8.self)
      guard let refusal = MemberRefusal(rawValue: raw) else {
        throw .unknownValue(what: "membership rejection reason", value: UInt64(raw))
      }
      self = .memberRefused(refusal)
    case 24: self = .sagaAhead(milliseconds: try reader.read(UInt64.self))
    case 27: self = .restoreRefused(try RestoreRefusal(from: &reader))
    case 28: self = .accessRefused(try AccessRefusal(from: &reader))
    default: throw .unknownValue(what: "result", value: UInt64(kind))
    }
  }
}
