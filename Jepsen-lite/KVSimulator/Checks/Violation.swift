package import JepsenHistory

/// A guarantee that the simulator checks from outside the cores. The raw value is the name in
/// reports.
package enum Check: String, Sendable, CaseIterable {
  /// Each group has at most one leader per term (Raft paper §5.2).
  case electionSafety = "election safety"
  /// A leader was elected by a majority of the voters in the latest configuration in its log. A
  /// joint configuration requires majorities of both the old and the new voters (Raft paper §6).
  case electionQuorum = "election quorum"
  /// A replica votes at most once per term, and its term never decreases.
  case oneVote = "one vote a term"
  /// A leader never overwrites or deletes entries of its log (§5.3).
  case leaderAppendOnly = "leader append-only"
  /// If two logs have an entry with the same index and term, they are identical up to that entry
  /// (§5.3).
  case logMatching = "log matching"
  /// A leader holds every entry committed in earlier terms (§5.4).
  case leaderCompleteness = "leader completeness"
  /// All replicas apply the same entry at a given index, with the same result (§5.4.3).
  case stateMachineSafety = "state-machine safety"
  /// A committed entry is durable on a majority of the voters.
  case durableMajority = "durable majority"
  /// Durable data survives a crash.
  case durability = "durability"
  /// Every group configuration that a node writes in a log reset or recovers at startup matches the
  /// committed log at the same index.
  case configuration = "configuration"
  /// A node applies entries in order, exactly once, and only after they are durable on its own
  /// disk.
  case applyOrder = "apply order"
  /// A follower accepts no more entries while its committed but unapplied entries exceed the limit.
  case applyBacklog = "apply backlog"
  /// A vote or acknowledgement is sent only after the state that it reports is durable on the
  /// sender. Writes to an ap keyspace with periodic syncs are exempt.
  case sentBeforeDurable = "sent before durable"
  /// Replicas at the same applied index hold byte-identical records, sessions, configuration and
  /// dropped keyspaces. Each record has the value that follows from the log.
  case equalState = "equal state"
  /// No node raises a false divergence alarm, a learner's state is compared before it votes, and a
  /// replica serves nothing between a verdict against it and its rebuild.
  case verification
  /// A client's mutation takes effect at most once.
  case exactlyOnce = "exactly once"
  /// If a client reuses a sequence number for a different command, the second command must not be
  /// treated as a retry and given the first command's result.
  case commandIdentity = "command identity"
  /// A client ID contains the time at which the client was created. A command must not be committed
  /// if that time is too far ahead of the timestamp of its log entry.
  case creationTime = "creation time"
  /// A group's elapsed time is equal on all replicas, never decreases, and never runs faster than
  /// real time, apart from clock drift.
  case elapsedTime = "elapsed time"
  /// A linearizable operation observes everything that was acknowledged before it started.
  case realTime = "real-time order"
  /// A read returns the value that the key had at the log index reported in the response.
  case readContent = "read content"
  /// A session read never returns data older than the session has already seen. In an ap keyspace,
  /// this is checked only for `lastWriteWins` keys, and not for versions on a lost disk.
  case sessionOrder = "session order"
  /// A read with a maximum age reflects everything that was acknowledged longer ago than that age.
  case staleness = "staleness"
  /// The history of each key is linearizable. Stale and session reads are left out. In an ap
  /// keyspace, only `lastWriteWins` keys that are always accessed at `quorum` or `all` are checked.
  case linearizability = "linearizability"
  /// The cluster serves requests again after all faults are healed.
  case liveness = "liveness"
  /// Replicas converge after all faults are healed.
  case convergence = "convergence"
  /// Every member is connected to every other member after all faults are healed.
  case connection = "connection"
  /// A failed link backs off before it is dialed again.
  case backoff = "back-off"
  /// Every link is in a valid state and waits no longer than its configured timeouts.
  case linkInvariant = "link invariant"
  /// A node never stops by itself unless it has left the cluster, or its disk has failed, is lost
  /// or was rolled back.
  case nodeStopped = "node stopped"
  /// A node does not participate if its disk is lost or rolled back, or if it belongs to another
  /// cluster. Neither does a removed replica or an outdated ap coordinator.
  case admission = "admission"
  /// Each version in an ap keyspace identifies exactly one write.
  case versions
  /// In an ap keyspace, replicas with the same stable time hold the same data up to that time,
  /// except for keys that were written later. A replica's stable time, write fence and clock
  /// ceiling never decrease unless the replica is cleared. `APChecks` defines these timestamps.
  case stableTime = "stable time"
  /// An acknowledged ap write is present, unless it was superseded or has expired. A write at level
  /// `one` may be lost with the disks that held it.
  case acknowledgedWrite = "acknowledged write"
  /// Counters and sets lose no acknowledged addition, count none twice, and keep none that a
  /// removal covers. Their replicas fold and purge alike. `MergeableLedger` states the rules.
  case mergeable = "counters and sets"
  /// An anti-entropy round compares all records only if the key journals cannot replace that.
  case needlessScrub = "needless scrub"
  /// Nothing leaks. A finished operation releases everything that it counted against a limit,
  /// because a leak would lower the limit permanently. A replica that has moved away leaves no data
  /// behind.
  case leftOver = "left over"
  /// A node holds no more memory, and runs no more disk reads at once, than its limits allow.
  case memory
  /// No snapshot is sent that the log could have replaced, and no transfer keeps starting again.
  case cost
  /// Without faults, a group elects a new leader only in a leadership transfer.
  case needlessElection = "needless election"
  /// A node with a slow disk, CPU or network, or a broken link, leaves leadership to a healthy one.
  case sickLeader = "sick leader"
  /// Backups and replica moves keep finishing despite thin links, an overload and a sick node.
  case progress
  /// A thin link carries at most 1.3 times the large values that its connection has to deliver.
  case repeatedBytes = "repeated bytes"
  /// Every saga ends completed or compensated. Each of its effects occurs once, and none of its
  /// write intents remain.
  case sagas
  /// A transaction has the results and the writes of a reference execution at its version, which
  /// lies between its invocation and its response. No compensation overwrites its writes.
  /// One across partitions is atomic, and holds its locks from each prepare until its finish.
  case transactions
  /// A plain multi-get or scan shows each transaction completely or not at all, and every write
  /// that was acknowledged before it started. It does not fail without a fault.
  case wholeReads = "whole reads"
  /// A history keyspace gives the replies of a naive model, and a restore reuses no revision.
  case revisions
  /// Redis calls give the replies of a naive model, in an order that respects real time. A queue
  /// with redelivery loses no element, and one without it doubles and reorders none.
  case redis
  /// Nothing expires before its time to live has passed, and everything expires after healing.
  case expiry
  /// A watch delivers every change once and in order, or ends with an error.
  case watches
  /// A lock has one holder at a time, its fencing tokens rise, and an outdated token is refused.
  case locks
  /// Nothing is served before an old cluster version has been raised. The next version waits while
  /// a member holds the upgrade, and comes afterward.
  case upgrade
  /// An accepted cut shows all groups at one instant. Its cp views hold the state of that instant,
  /// and its merged ap views cover every write that was acknowledged at `quorum` before the holds.
  case backup
  /// A node enforces each access table within a second of applying it, and denies nothing that the
  /// table permits. Forbidden writes and sagas never run, and users share no client session.
  case access
  /// Every message that a node sends is valid for its receiver.
  case peerProtocol = "peer protocol"
}

/// A failed check, with its simulated time and a description.
package struct Violation: Sendable, Hashable {
  package var timeNanoseconds: UInt64
  package var check: Check
  package var what: String
  /// Operations that are sufficient to demonstrate the violation, if the check provides them.
  package var witness: Witness?

  package init(timeNanoseconds: UInt64, check: Check, what: String, witness: Witness? = nil) {
    self.timeNanoseconds = timeNanoseconds
    self.check = check
    self.what = what
    self.witness = witness
  }
}
