package import KVBase

/// Status properties of `RaftCore`, and the result and error types of its methods.
extension RaftCore {
  /// Bytes that the leader has proposed but not yet applied.
  package var unappliedBytes: Int { leadership.unappliedBytes }

  /// The unapplied commands that this replica proposed as the current leader, and the total size of
  /// the applied entries in its cache. For simulations.
  package var heldEntries: (proposed: [Bytes], cached: Int) {
    let applied = appliedIndex
    let tail = persistent.log.tail
    let ownTerm = role == .leader ? term : nil
    var proposed = [Bytes]()
    var cached = 0
    // A simulation asks after every event loop iteration, so no entry is copied.
    for at in tail.indices {
      if tail[at].index <= applied {
        cached += tail[at].encodedSize
      } else if tail[at].term == ownTerm, tail[at].kind == .command {
        proposed.append(tail[at].payload)
      }
    }
    return (proposed, cached)
  }

  /// Whether `nextToApply` has more entries to return.
  package var hasMoreToApply: Bool {
    volatile.readyToApply(stable: persistent.stableIndex) != nil
  }

  /// Whether `flush` may have anything to do.
  package var needsFlush: Bool {
    if persistent.durability.isDirty { return true }
    guard roleState.isLeader else { return false }
    return rounds.hasUnassignedTickets || replication.hasEntriesToSend(lastIndex: lastIndex)
  }

  /// The size of a majority of the voters, as reported in receipts. A joint configuration counts
  /// its smaller set, because the old voters alone may have committed an earlier entry.
  package var majority: UInt8 {
    let old: Int = persistent.configuration.outgoing.count
    let new: Int = persistent.configuration.voters.count
    return UInt8(clamping: Quorum.size(of: old == 0 ? new : min(old, new)))
  }

  /// Whether this replica was removed from the group: the current configuration is committed and
  /// has voters, but does not include this replica.
  package var isRemoved: Bool {
    !persistent.configuration.contains(id) && !persistent.configuration.voters.isEmpty
      && persistent.configurationIndex <= volatile.commitIndex
  }

  package enum ProposeRefusal: Error, Sendable {
    case notLeader, transferring, tooMuchUncommitted
    /// Too many followers have a full apply backlog and refuse entries. A new entry could not reach
    /// a majority.
    case followersAreFull
  }

  package enum ConfigurationRefusal: Error, Sendable {
    case notLeader, transferring
    /// Another change is not committed yet, or the leader has not committed an entry of its own
    /// term.
    case inProgress
    /// The new configuration has no voters.
    case noVoters
    /// A replica is listed as both a voter and a learner.
    case voterAndLearner
    /// The current voters and the new members together exceed `Limits.replicasPerGroup` replicas.
    case tooManyReplicas
  }

  package enum NextToApply: Sendable {
    case nothing
    case entries([LogEntry])
    /// The caller must read these entries from the log store and apply them. They directly follow
    /// the entries applied so far. The range may be large, so read it in several steps.
    case readLog(from: LogIndex, through: LogIndex)
  }

  package struct PeerProgress: Sendable, Hashable {
    package enum State: Sendable, Hashable { case probe, replicate, snapshot }
    package var replica: ReplicaID
    package var match: LogIndex
    package var next: LogIndex
    package var state: State
    package var isLearner: Bool
    /// Whether the peer is a voter that is not being removed or demoted, is replicating normally,
    /// and reports no overload or disk stall.
    package var isReadyToLead: Bool
    package var isQuarantined: Bool
    package let isStopping: Bool
    /// The time of the peer's last response to this leader, or `nil` if there was none.
    package var lastContact: Instant?
  }

  /// The leader's view of each other replica.
  package var progress: PeerProgressList { PeerProgressList(peers: replication.peers) }

  /// The progress of each peer, ordered by replica ID. This is a view and copies nothing.
  package struct PeerProgressList: RandomAccessCollection, Sendable {
    let peers: [Progress]

    package var startIndex: Int { 0 }
    package var endIndex: Int { peers.count }
    package subscript(position: Int) -> PeerProgress {
      let state: PeerProgress.State =
        switch peers[position].state {
        case .probe: .probe
        case .replicate: .replicate
        case .snapshot: .snapshot
        }
      return PeerProgress(
        replica: peers[position].replica, match: peers[position].match, next: peers[position].next,
        state: state,
        isLearner: !peers[position].isVoter, isReadyToLead: peers[position].isReadyToLead,
        isQuarantined: peers[position].condition.contains(.quarantined),
        isStopping: peers[position].condition.contains(.stopping),
        lastContact: peers[position].lastContact)
    }
  }
}
