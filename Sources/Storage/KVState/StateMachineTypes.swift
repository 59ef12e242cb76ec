package import KVBase
package import KVCommand

/// Entries to apply to one group's state. They must be committed, locally durable and consecutive,
/// and must start right after the last applied entry.
package struct ApplyRequest: Sendable {
  package var group: GroupID
  package var generation: Generation
  package var entries: [LogEntry]
  /// The replica that has the state, which a verdict may name.
  var replica: ReplicaID?
  /// The current records of the keys that the first entries depend on. Filled only if the request
  /// had to wait for them to be read from disk (`ParkedApply`).
  package var records = LookedUpRecords()
  /// Whether the first entry has been parked before.
  var wasParked = false

  package init(
    group: GroupID, generation: Generation, entries: [LogEntry], of replica: ReplicaID? = nil
  ) {
    self.replica = replica
    self.group = group
    self.generation = generation
    self.entries = entries
  }
}

/// The progress of one `ApplyRequest` in one batch.
package enum ApplyReport: Sendable {
  case entries(ApplyResult)
  case step(ApplyStep)
}

/// A step of a large write, other than its last one. It changes nothing that readers can see.
package struct ApplyStep: Sendable {
  package var group: GroupID
  package var generation: Generation
  /// The request's entries, which the caller must pass again. The first is the large write.
  package var entries: [LogEntry]
  /// The index, term and lineage mark of the last applied entry, which precedes the large write.
  package var index: LogIndex
  package var term: Term
  package var lineage: UInt32
}

package struct ApplyResult: Sendable {
  package var group: GroupID
  package var generation: Generation
  /// Index of the last applied entry. `term` is that entry's term.
  package var index: LogIndex
  package var term: Term
  /// One result per applied entry, in order. Entries that are not commands yield `.done`.
  package var results: [CommandResult]
  /// The chained hash of all entries applied so far (see `GroupStatus.digest`).
  package var digest: UInt64
  /// The new cluster map, if this is the meta group and the batch changed the map.
  package var meta: Boxed<ClusterMap>?
  /// All dropped keyspaces of this group, if the batch dropped a keyspace.
  package var droppedKeyspaces: KeyspaceIDSet?
  /// False if some of the request's entries were not applied yet. Their results come in a later
  /// `ApplyResult`.
  package var isComplete: Bool
  /// The group's log time (the latest leader timestamp in its log) after these entries.
  package var logTimeMilliseconds: UInt64
  /// See `GroupProgress.elapsedMilliseconds`.
  package var elapsedMilliseconds: UInt64 = 0
  /// The saga changes that these entries caused, or `nil` if there are none.
  package var sagas: SagaUpdates?
  package var transactions: [TwoPhaseEvent] = []
  /// See `GroupProgress.version`.
  package var version = ClusterVersion.first
  /// The value of the `LineageMark` at `index`.
  package var lineage: UInt32 = 0
  /// If these entries have changed the mark, the mark before them and each new one.
  package var marks = LineageMarks()
  /// See the properties of `GroupProgress`.
  package var isLoading = false
  package var stagedKeyspace: KeyspaceID?
  package var fence: KeyspaceFence?
  /// Whether `changes` is incomplete, because of a restore, a restart between two steps, or a
  /// quarantine.
  package var hasUnlistedChanges = false
  /// Whether `applyInMemory` has stopped at a digest entry, so that the caller can take a view of
  /// the state at `index` (`StateMachines.beginDigest`).
  package var endsAtDigestEntry = false
  /// The backup attempt at whose hold entry `applyInMemory` has stopped, for the same purpose.
  package var backupAttempt: UInt64?
  /// The verdict at whose entry `applyInMemory` has stopped.
  package var verdict: Boxed<StateComparison>?
  /// See `GroupProgress.isQuarantined`. If it is set, the other results may be wrong.
  package var isQuarantined: Bool = false

  /// The changes of records in user keyspaces that readers can see, in log order.
  package var changes: [Change] = []
  /// The history keyspaces whose new revisions `changes` does not list completely and in order.
  package var historyGaps: [KeyspaceID] = []
  /// A `CommandBody.expireDue` entry is not needed before this elapsed time. It is a lower bound,
  /// which such an entry raises. `nil` if nothing has a deadline.
  package var nextDeadline: ExpiryDeadline?
  /// The same for the additional work of `CommandBody.expireDueWithHistory`.
  package var nextHistoryDeadline: ExpiryDeadline?
  /// Like `nextDeadline`, for the work that must not wait for the group's turn to sweep.
  package var nextUnpacedDeadline: ExpiryDeadline?
  /// Like `nextDeadline` and `nextHistoryDeadline`, for the absolute deadlines that those omit.
  package var nextAbsoluteDeadlines: (plain: ExpiryDeadline?, history: ExpiryDeadline?)
  /// The number of deadlines that these entries have given to records, keys and receipts.
  package var newDeadlines: Int = 0
  /// Whether the receipts of sagas are the only rows with a deadline.
  package var onlyReceiptsExpire: Bool = false

  /// Whether the remaining entries wait only until the caller has taken or released a view.
  package var awaitsView: Bool {
    if case .some = verdict { true } else { endsAtDigestEntry || backupAttempt != nil }
  }

  package init(
    group: GroupID, generation: Generation, index: LogIndex, term: Term, results: [CommandResult],
    digest: UInt64, meta: Boxed<ClusterMap>?, droppedKeyspaces: KeyspaceIDSet? = nil,
    isComplete: Bool = true, logTimeMilliseconds: UInt64 = 0
  ) {
    nextAbsoluteDeadlines = (nil, nil)
    self.isComplete = isComplete
    self.group = group
    self.generation = generation
    self.index = index
    self.term = term
    self.results = results
    self.digest = digest
    self.meta = meta
    self.droppedKeyspaces = droppedKeyspaces
    self.logTimeMilliseconds = logTimeMilliseconds
  }
}

/// A summary of a group's state, reported when the state is opened and after a snapshot is
/// installed.
package struct GroupStatus: Sendable, Hashable {
  package var generation: Generation
  package var appliedIndex: LogIndex
  package var appliedTerm: Term
  /// The configuration as of `appliedIndex`.
  package var configuration: GroupConfiguration
  /// XXH3-64 of (previous digest, index, term, kind, log time, payload), chained over all entries.
  /// Equal on all replicas at equal indexes.
  package var digest: UInt64
  package var logTimeMilliseconds: UInt64
  /// A client without a session that was created at or before this time is rejected as expired,
  /// because its session may have been evicted.
  package var sessionCutoffMilliseconds: UInt64
  package var sessionCount: Int
  package var droppedKeyspaces: KeyspaceIDSet
  package var meta: ClusterMap?
  /// See `GroupProgress.version`.
  package var version: ClusterVersion
  /// See the properties of `GroupProgress`.
  package var versionBase: UInt64 = 0
  package var lineage: UInt32 = 0
  package var isLoading = false
  package var stagedKeyspace: KeyspaceID?
  package var fence: KeyspaceFence?
  package var isDiscarded: Bool = false
  package var isQuarantined: Bool = false
  /// See `ApplyResult.nextDeadline`.
  package var nextDeadline: ExpiryDeadline?

  package init(
    generation: Generation, appliedIndex: LogIndex, appliedTerm: Term,
    configuration: GroupConfiguration, digest: UInt64, logTimeMilliseconds: UInt64,
    sessionCutoffMilliseconds: UInt64, sessionCount: Int, droppedKeyspaces: KeyspaceIDSet,
    meta: ClusterMap?, version: ClusterVersion = .first
  ) {
    self.version = version
    self.generation = generation
    self.appliedIndex = appliedIndex
    self.appliedTerm = appliedTerm
    self.configuration = configuration
    self.digest = digest
    self.logTimeMilliseconds = logTimeMilliseconds
    self.sessionCutoffMilliseconds = sessionCutoffMilliseconds
    self.sessionCount = sessionCount
    self.droppedKeyspaces = droppedKeyspaces
    self.meta = meta
  }
}
