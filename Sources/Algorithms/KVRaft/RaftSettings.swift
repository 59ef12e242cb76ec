package import KVBase

/// Timeouts and size limits of a replica. All replicas of a group must use the same lease length
/// and drift bound.
package struct RaftSettings: Sendable {
  /// A follower normally requests pre-votes after a random time in [timeout, 2 × timeout) without
  /// contact with a leader. A leader steps down after this long without contact with a majority
  /// (check-quorum).
  package var electionTimeout: TimeAmount = .milliseconds(300)
  package var heartbeatInterval: TimeAmount = .milliseconds(30)
  /// How long the leader may serve lease reads, measured from when it sent a heartbeat round that a
  /// majority confirmed. This plus `leaseDriftBound` must be less than the election timeout.
  package var leaseLength: TimeAmount = .milliseconds(100)
  /// Maximum clock drift during a lease. Voters withhold their votes this much longer than the
  /// lease.
  package var leaseDriftBound: TimeAmount = .milliseconds(10)
  package var appendBytes: Int = RaftLimits.appendBytes
  package var inflightBytes: Int = RaftLimits.inflightBytes
  package var tailBytes: Int = RaftLimits.logTailBytes
  package var uncommittedBytes: Int = RaftLimits.uncommittedBytes
  /// Extra memory for entries that are durable but not yet applied, in bytes. It is in addition to
  /// `tailBytes`, the budget for recent entries.
  package var unappliedTailBytes: Int = RaftLimits.uncommittedBytes
  /// The offset of the followers' timestamps (`Freshness`), if all replicas of a node share one.
  /// It must be chosen at random at each start.
  package var stampOffset: UInt64?

  /// The longest measured round trip to a peer. It affects only how long a replica waits.
  package private(set) var roundTrip: TimeAmount = .zero

  package init() {}

  /// Returns these settings for a network with the given round trip. An election needs three round
  /// trips until its first heartbeat is confirmed, and TCP needs about one to repair a loss.
  package func adapted(to roundTrip: TimeAmount) -> RaftSettings {
    var settings: RaftSettings = self
    settings.roundTrip = roundTrip
    settings.electionTimeout = electionTimeout + roundTrip * 4
    return settings
  }

  /// How long a voter withholds its vote after a message from the leader. Safety needs only the
  /// lease and its drift. The heartbeats count too, so that no pre-vote succeeds between two.
  var voteGuard: TimeAmount { max(leaseLength + leaseDriftBound, heartbeatInterval * 3) }

  /// How long a node's other traffic can replace a message of this group. The node may be
  /// alive without serving the group, so the usual timeouts apply afterwards.
  var longestQueueDelay: TimeAmount { electionTimeout * 6 }

  /// Returns the settings for one of `groups` groups on a node. Each group's budgets for in-memory
  /// entries are capped at an equal share of the node's budgets. A share is at least
  /// `RaftLimits.minimumTailBytes`.
  package func shared(by groups: Int) -> RaftSettings {
    var settings = self
    let groups = max(1, groups)
    settings.tailBytes = min(
      tailBytes, max(RaftLimits.minimumTailBytes, RaftLimits.nodeTailBytes / groups))
    settings.unappliedTailBytes = min(
      unappliedTailBytes, max(RaftLimits.minimumTailBytes, RaftLimits.nodeUncommittedBytes / groups)
    )
    return settings
  }
}

/// The state from which a replica starts: the contents of its log and its applied index.
package struct RaftRecovery: Sendable {
  let hardState: HardState
  let outline: LogOutline
  let appliedIndex: LogIndex
  let logTimeMilliseconds: UInt64
  /// The version of the last applied version entry.
  private(set) var version = ClusterVersion.first

  /// Creates the starting state from the log's metadata (`outline`).
  ///
  /// `appliedIndex` is the last entry that the state machine has applied. It must be in the log, or
  /// be the index immediately before the log's first entry.
  ///
  /// `logTimeMilliseconds` is the highest timestamp of the applied entries. Unapplied entries may
  /// have later timestamps, which a new leader cannot know. The state machine therefore advances
  /// its clock to an entry's timestamp only if that timestamp is later.
  package init(
    hardState: HardState, outline: LogOutline, appliedIndex: LogIndex,
    logTimeMilliseconds: UInt64 = 0
  ) {
    precondition(
      appliedIndex >= outline.baseIndex && appliedIndex <= outline.lastIndex,
      "applied index \(appliedIndex) is outside the log's index range "
        + "\(outline.baseIndex)...\(outline.lastIndex)")
    self.hardState = hardState
    self.outline = outline
    self.appliedIndex = appliedIndex
    self.logTimeMilliseconds = logTimeMilliseconds
  }

  /// `termRuns` gives the terms of the entries after `baseIndex`. `configurations` lists the
  /// configuration in effect at `baseIndex`, followed by those in later entries.
  package init(
    hardState: HardState, baseIndex: LogIndex, baseTerm: Term, lastIndex: LogIndex,
    termRuns: [TermRun], configurations: [IndexedConfiguration], appliedIndex: LogIndex,
    logTimeMilliseconds: UInt64 = 0, version: ClusterVersion = .first
  ) {
    guard
      let outline = LogOutline(
        baseIndex: baseIndex, baseTerm: baseTerm, lastIndex: lastIndex, termRuns: termRuns,
        configurations: configurations)
    else {
      preconditionFailure(
        "invalid log metadata: index range \(baseIndex)...\(lastIndex), terms \(termRuns), "
          + "base term \(baseTerm), configurations \(configurations)")
    }
    self.init(
      hardState: hardState, outline: outline, appliedIndex: appliedIndex,
      logTimeMilliseconds: logTimeMilliseconds)
    self.version = version
  }
}
