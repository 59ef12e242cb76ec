internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVState

/// The traces of transactions across partitions in one partition's recovered state and surviving
/// logs. The default values describe a partition without a survivor.
struct TransactionInventory: Sendable {
  let partition: PartitionID
  var runs: [TransactionRun] = []
  var parts: [PreparedPart] = []
  /// See `LogChoice.isComplete`.
  var isComplete = false
  /// The versions of the last entry that was trimmed from the recovered log, and of the last one
  /// that is known to be committed.
  var trimmed = LogIndex.zero
  var confirmed = LogIndex.zero
  /// No trimmed entry is later than this log time. `nil` if none can belong to a transaction.
  var trimmedMilliseconds: UInt64?

  /// The commits that the old cluster has acted on.
  private(set) var commits: [RunID: RunCommit] = [:]
  /// The keys that either branch of a run writes. A range is represented by its start.
  private(set) var keys: [RunID: [KeyName]] = [:]
  /// The first entry of the recovered log that has released each run's part.
  private(set) var releases: [RunID: (version: LogIndex, commit: RunCommit?)] = [:]
  private var unconfirmedPrepares: [LogIndex: RunID] = [:]

  init(_ partition: PartitionID) { self.partition = partition }

  /// Adds the next entry of a log. `version` is `nil` unless that is the recovered log.
  mutating func add(_ body: CommandBody, at version: LogIndex?) {
    if case .begin(let plan) = body, let version {
      prepare(RunID(coordinator: partition, number: version), plan.transaction, at: version)
    }
    guard case .twoPhase(let message) = body else { return }
    let run = message.run
    // A finish or an end is sent only after the decision is applied, so it need not be committed.
    if case .finish(let commit?) = message.step { commits[run] = commit }
    guard let version else { return }
    switch message.step {
    case .prepare(let part, _): prepare(run, part, at: version)
    case .finish(let commit), .decide(_, let commit):
      if releases[run] == nil { releases[run] = (version, commit) }
    case .end: if let commit = releases[run]?.commit { commits[run] = commit }
    case .inquiry, .vote, .refused, .declined, .finished: break
    }
  }

  private mutating func prepare(_ run: RunID, _ transaction: Transaction, at version: LogIndex) {
    if version > confirmed { unconfirmedPrepares[version] = run }
    keys[run] = (transaction.then + transaction.otherwise).compactMap { operation in
      switch operation {
      case .mutate(let key, _, _), .setLifetime(let key, _):
        KeyName(transaction.keyspace, key.detached())
      case .deleteRange(let range): KeyName(transaction.keyspace, range.from.detached())
      default: nil
      }
    }
  }

  /// Whether the old cluster can have committed another entry with this version.
  func mayDiffer(at version: LogIndex) -> Bool { !isComplete && version > confirmed }

  /// Whether the recovered log has prepared a part at this untrimmed version, and then written it.
  func hasWritten(_ run: RunID, preparedAt version: LogIndex) -> Bool {
    (version <= confirmed || unconfirmedPrepares[version] == run) && releases[run]?.commit != nil
  }
}
