package import KVBase

/// Lets a group deduplicate retries, so that a mutation takes effect once. Identifies the client,
/// the mutation, and the oldest mutation whose result the client still awaits. See
/// Sources/Storage/KVState/Sessions/README.md.
package struct SessionStamp: Hashable, Sendable {
  package var client: ClientID
  /// Counts the client's mutations from 1, across all groups.
  package var sequence: UInt64
  /// The client no longer needs the results of lower sequence numbers. A command with a lower
  /// sequence number is rejected and has no effect.
  package var lowestUnacknowledged: UInt64

  package init(client: ClientID, sequence: UInt64, lowestUnacknowledged: UInt64) {
    self.client = client
    self.sequence = sequence
    self.lowestUnacknowledged = lowestUnacknowledged
  }

  /// The stamp of ap writes and of internal commands, which are not deduplicated.
  package static var none: SessionStamp {
    SessionStamp(client: .none, sequence: 0, lowestUnacknowledged: 0)
  }

  /// Encoding: u64 client created, u64 client random, u64 sequence, u64 lowest unacknowledged.
  package func encode(into writer: inout ByteWriter) {
    writer.append(client.createdMilliseconds)
    writer.append(client.random)
    writer.append(sequence)
    writer.append(lowestUnacknowledged)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    client = ClientID(createdMilliseconds: try reader.read(), random: try reader.read())
    sequence = try reader.read()
    lowestUnacknowledged = try reader.read()
  }
}

/// The operation that a log entry performs on its group's state.
package enum CommandBody: Hashable, Sendable {
  case mutate(keyspace: KeyspaceID, key: Bytes, KeyMutation)
  /// Deletes a keyspace's records in this group and rejects later commands on the keyspace.
  /// Idempotent.
  case dropKeyspaceRecords(KeyspaceID)
  /// Evicts the sessions of clients created at or before this time. From then on, such clients are
  /// rejected as expired. The time is capped at the group's log time (the latest leader timestamp
  /// in its log).
  case expireSessions(createdThroughMilliseconds: UInt64)
  /// Ends the client's session in this group. The client needs no more results, and its later
  /// commands are rejected. Does nothing if the client has no session in this group. The sequence
  /// number is ignored. Idempotent.
  case endSession
  /// An encoded `SagaEntry`: a message between a saga's coordinator partition and a participant.
  case saga(Bytes)
  /// A version entry. The group applies all later entries by the rules of this cluster version. In
  /// the meta group, it also raises the version in the cluster map. Idempotent.
  case version(ClusterVersion)
  /// Changes no state. Each replica takes a view of its state at this entry, so that the leader can
  /// compare the replicas.
  case digestState
  /// The verdict of a comparison. Each contradicted replica stops using its state at this entry.
  /// The state of the others does not change. Requires `ClusterVersion.sixth`.
  indirect case quarantine(StateComparison)
  /// Changes no state. Each replica takes a view of its state at this entry for a backup, and the
  /// leader holds back other entries until the release.
  case backupHold(attempt: UInt64)
  /// Changes no state, and ends the attempt's hold.
  case backupRelease(attempt: UInt64)
  /// A step of a restore, for the meta group or a partition.
  indirect case restore(RestoreEntry)
  indirect case transaction(Transaction)
  /// Expires a bounded number of the records and leases whose deadlines have passed, apart from
  /// those of history keyspaces. It also trims a history, and serves as a tick of the group's
  /// elapsed time.
  case expireDue
  /// Like `expireDue`, but includes history keyspaces. An expiry copies its value there, so this
  /// entry needs disk space. It stops at about the given size, which is within
  /// `HistoryLimits.expiryMebibytes`.
  case expireDueWithHistory(mebibytes: UInt8)
  /// Like `expireDue`, but deletes at most this many records of each keyspace. Reads omit the other
  /// overdue records from then on.
  case sweep(records: UInt16)
  /// Expires those of these records whose deadlines have passed, because a read waits for them.
  indirect case expire(KeyspaceID, keys: [Bytes])
  /// Makes the versions of later entries higher than the given number, because clients may hold
  /// lower ones from a discarded lineage. Idempotent.
  case raiseVersions(above: UInt64)
  indirect case history(KeyspaceID, HistoryRequest)
  /// Starts a keyspace's history, and precedes its first write. Idempotent.
  case openHistory(KeyspaceID, HistorySettings)
  /// Raises the revisions of all history keyspaces, because a data directory was found to be a copy
  /// at this time, in microseconds. Idempotent.
  case raiseRevisions(copiedAt: UInt64)
  /// The effects of Redis commands.
  indirect case redis(RedisEntry)
  /// Starts a transaction across partitions in its coordinator.
  indirect case begin(TransactionPlan)
  indirect case twoPhase(TwoPhaseMessage)
  indirect case stage(StagedPart)
  /// Meta group only.
  indirect case meta(MetaCommand)

  package var onlyMaintainsLeases: Bool {
    switch self {
    case .transaction(let transaction): transaction.onlyMaintainsLeases
    case .history(_, let request): request.onlyMaintainsLeases
    default: false
    }
  }
}

/// The payload of a Raft log entry: an operation and the client session that issued it.
package struct Command: Hashable, Sendable {
  package var session: SessionStamp
  package var body: CommandBody
  /// The bytes of disk space that the steps of a `history` or `expireDueWithHistory` entry may use,
  /// or `nil` for no limit. Only a leader sets it.
  package var spaceAllowance: UInt64?

  package init(session: SessionStamp, body: CommandBody) {
    self.session = session
    self.body = body
  }

  /// The keyspace and key of a single-key mutation; `nil` for other commands.
  package var target: (keyspace: KeyspaceID, key: Bytes)? {
    guard case .mutate(let keyspace, let key, _) = body else { return nil }
    return (keyspace, key)
  }
}
