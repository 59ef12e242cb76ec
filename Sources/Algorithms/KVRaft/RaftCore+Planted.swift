internal import KVBase

/// The decisions that a planted fault (a deliberate bug that tests the checks) can change. In a
/// build without planted faults, the functions and properties below simply follow the Raft rules.
extension RaftCore {
  /// Emits the next persist request. A correct leader never rewrites an entry in its own log (Raft
  /// paper §5.3).
  mutating func emitPersist(into outputs: inout RaftOutputs) -> EntryBatch {
    #if PlantedFaults
      if has(.leaderRewritesEntry), roleState.isLeader {
        persistent.writeAgain(after: volatile.commitIndex)
      }
    #endif
    return persistent.emitPersist(into: &outputs)
  }

  /// Whether the latest term and vote are durable. Until they are, this replica neither requests
  /// nor grants pre-votes.
  var isVoteDurable: Bool {
    #if PlantedFaults
      if has(.campaignsBeforeDurable) { return true }
    #endif
    return persistent.durability.outstandingHardState == nil
  }

  /// The configuration that determines the voters in an election: the latest one in the candidate's
  /// log, whether or not it is committed (Raft paper §6).
  var electorate: GroupConfiguration {
    #if PlantedFaults
      let known = persistent.log.outline.configurations
      if has(.configurationAtApply), let applied = known.last(where: { $0.index <= appliedIndex }) {
        return applied.configuration
      }
      if has(.removedReplicaVotes), !configuration.isJoint {
        return GroupConfiguration(
          voters: configuration.voters + known.flatMap(\.configuration.outgoing))
      }
    #endif
    return persistent.configuration
  }

  var electionOutcome: VoteTally.Outcome {
    #if PlantedFaults
      if has(.removedReplicaVotes), !configuration.isJoint,
        election.grantedBy.count >= Quorum.size(of: configuration.voters.count)
      {
        return .won
      }
    #endif
    return election.outcome(in: electorate)
  }

  /// The highest index that the local disk allows to be applied: the last durable entry. An entry
  /// must also be committed before it is applied.
  var applicableThrough: LogIndex {
    #if PlantedFaults
      if has(.appliedBeforeDurable) { return persistent.log.lastIndex }
    #endif
    return persistent.stableIndex
  }

  /// The heartbeat round to store with a follower's timestamp that arrives now. The leader echoes
  /// the timestamp to the follower only after a majority has confirmed a later round.
  var stampArrivalRound: UInt64 {
    #if PlantedFaults
      if has(.echoBeforeConfirmation) { return 0 }
    #endif
    return rounds.current
  }

  /// Returns whether a heartbeat response from the peer triggers a check for lost appends.
  func checksForLostAppends(atPeerAt position: Int) -> Bool {
    #if PlantedFaults
      if has(.lostAppendNotRepeated) { return replication.peers[position].state != .replicate }
    #endif
    return true
  }
}
