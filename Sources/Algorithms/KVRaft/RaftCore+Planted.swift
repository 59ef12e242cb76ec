internal import KVBase

/// What a planted fault changes; in a build without them, what the rules say.
extension RaftCore {
  /// Emits what is to be persisted: nothing that a leader has in its log is written again (Raft
  /// paper §5.3).
  mutating func emitPersist(into outputs: inout RaftOutputs) -> EntryBatch {
    #if PlantedFaults
      if has(.leaderRewritesEntry), roleState.isLeader {
        persistent.writeAgain(after: volatile.commitIndex)
      }
    #endif
    return persistent.emitPersist(into: &outputs)
  }

  /// The term and the vote that it last had to store are durable, so that it may campaign, and say
  /// that it would vote.
  var isVoteDurable: Bool {
    #if PlantedFaults
      if has(.campaignsBeforeDurable) { return true }
    #endif
    return persistent.durability.outstandingHardState == nil
  }

  /// Whose votes a candidate asks for: the voters of the last configuration in its log, committed
  /// or not (Raft paper §6).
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

  /// What is committed may be applied up to here.
  var applicableThrough: LogIndex {
    #if PlantedFaults
      if has(.appliedBeforeDurable) { return persistent.log.lastIndex }
    #endif
    return persistent.stableIndex
  }

  /// A stamp that comes now is given back once a later round than this one is confirmed.
  var roundOfStamps: UInt64 {
    #if PlantedFaults
      if has(.echoBeforeConfirmation) { return 0 }
    #endif
    return rounds.current
  }

  /// Whether a sign of life of the peer leads to the question what it lacks.
  func noticesLoss(atPeerAt position: Int) -> Bool {
    #if PlantedFaults
      if has(.lostAppendNotRepeated) { return replication.peers[position].state != .replicate }
    #endif
    return true
  }
}
