internal import KVBase
internal import KVCommand
internal import KVWire

extension Call {
  /// An error message if the keyspace's mode does not support this call, or `nil` if it does. The
  /// message suggests an alternative.
  var problemWithMode: String? {
    if mode == .ap, case .mutate(_, let mutation) = work,
      let problem = mutation.problemWithoutConsensus
    {
      return problem
    }
    if let problem = options.consistency?.problem(in: mode, isWrite: work.isMutation) {
      return problem
    }
    if mode == .cp, case .repair = work { return RepairCommand.refusalWithConsensus }
    return mode == .ap ? problemWithQuorumTerms : problemWithConsensusTerms
  }

  private var problemWithQuorumTerms: String? {
    if options.after != nil {
      return "an index says nothing of an ap keyspace: read with the token of the session"
    }
    if options.context != nil, !work.isMutation { return "a context is for puts and deletes" }
    if options.timeToLive != nil {
      guard case .mutate(_, .put) = work else { return "a time to live is for puts" }
      if options.timeToLive == .zero { return "a time to live of 0: give it some time" }
    }
    guard options.consistency == .session else { return nil }
    if options.session == nil {
      return "a read at level session needs the token of the session: give it (kvctl: --session"
        + " FILE), or use another level"
    }
    if case .scan = work {
      return "an ap keyspace has no scans at level session, which speaks of single keys:"
        + " use quorum, one or all"
    }
    return nil
  }

  private var problemWithConsensusTerms: String? {
    if options.context != nil {
      return "a cp keyspace has no contexts: write on condition of the version that was read"
    }
    if options.timeToLive != nil {
      return "a cp keyspace has no times to live: delete the record, or use an ap keyspace"
    }
    return nil
  }
}
