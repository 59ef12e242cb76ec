internal import KVBase
internal import KVCommand
internal import KVWire

extension Call {
  /// An error message if the call or its options are invalid in the keyspace's mode, or `nil`
  /// otherwise. Most of the messages suggest an alternative.
  var problemWithMode: String? {
    if mode == .ap, case .mutate(_, let mutation) = work,
      let problem = mutation.problemWithoutConsensus
    {
      return problem
    }
    if let problem = options.consistency?.problem(in: mode, isWrite: work.isMutation) {
      return problem
    }
    if mode == .cp, case .repair = work { return RepairCommand.cpKeyspaceMessage }
    return mode == .ap ? problemWithAPOptions : problemWithCPOptions
  }

  private var problemWithAPOptions: String? {
    if options.after != nil {
      return "an ap keyspace has no log index for a read to wait for (option 'after'); use a "
        + "session token instead"
    }
    if options.context != nil, !work.isMutation {
      return "only puts and deletes accept a causal context"
    }
    if options.timeToLive != nil {
      guard case .mutate(_, .put) = work else { return "only puts accept a time to live" }
      if options.timeToLive == .zero { return "the time to live must be greater than 0" }
    }
    guard options.consistency == .session else { return nil }
    if options.session == nil {
      return "a read at level session needs a session token; pass one (in kvctl, --session"
        + " FILE) or use another level"
    }
    if case .scan = work {
      return "an ap keyspace does not support scans at level session, because a session token"
        + " tracks individual keys; use quorum, one or all"
    }
    return nil
  }

  private var problemWithCPOptions: String? {
    if options.context != nil {
      return "a cp keyspace does not support causal contexts; make the write conditional on the"
        + " version of the record instead"
    }
    if options.timeToLive != nil {
      return "a cp keyspace does not support a time to live; delete the record yourself or use an"
        + " ap keyspace"
    }
    return nil
  }
}
