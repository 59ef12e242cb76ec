internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVWire

extension Call {
  /// An error message if the call or its options are invalid in the keyspace's mode, or `nil`
  /// otherwise. Most of the messages suggest an alternative.
  mutating func problemWithMode(_ policy: ConflictPolicy) -> String? {
    if let set: Bytes = options.set {
      guard policy == .set else {
        return
          "keyspace '\(options.keyspace)' is not a set keyspace; create one with 'kvctl keyspace"
          + " create NAME --mode ap --conflict set'"
      }
      if let problem: String = SetRow.problem(withSet: set) { return problem }
    }
    if mode == .ap, let problem: String = problem(with: policy) { return problem }
    if let problem = problemWithWork { return problem }
    if let problem = options.consistency?.problem(in: mode, isWrite: work.isMutation) {
      return problem
    }
    return mode == .ap ? problemWithAPOptions : problemWithCPOptions
  }

  private mutating func problem(with policy: ConflictPolicy) -> String? {
    let level: Consistency? = options.consistency
    return switch work {
    case .mutate(let key, let mutation):
      policy.problem(
        with: mutation, of: key, hasContext: options.context != nil,
        hasTimeToLive: options.timeToLive != nil)
    case .get(let key): policy.problem(reading: key, at: level)
    case .multiGet(let keys): keys.lazy.compactMap { policy.problem(reading: $0, at: level) }.first
    default: nil
    }
  }

  /// The alternative to a conditional write in a keyspace that keeps siblings.
  func contextRemedy(in keyspace: KeyspaceDescriptor) -> Remedy? {
    guard mode == .ap, keyspace.apSettings.conflict == .siblings,
      case .mutate(_, let mutation) = work, mutation.problemWithoutConsensus != nil
    else { return nil }
    return [.put, .delete].contains(mutation.kind) ? .passContext : nil
  }

  /// The advice for a read that failed without a quorum, or `nil` if a stale read is no option.
  var staleReadRemedy: Remedy? {
    guard mode == .cp, keyspace != .sagas, options.consistency != .stale, options.after == nil,
      options.consistency != .session, !spansPartitions
    else { return nil }
    switch work {
    case .get, .gets, .page, .readTransaction, .history(_, writes: false): return .useLevelStale
    default: return nil
    }
  }

  /// Adapts a node's refusal of a session read in an ap keyspace. The node does not know the
  /// session, and the level that it advises could miss the session's write.
  func rewording(_ refusal: Failure) -> Failure {
    guard refusal.reason == .noQuorum, let key: Bytes = apSessionKey else { return refusal }
    var failure: Failure = refusal
    failure.message = refusal.messageWithoutRemedy
    failure.remedy = nil
    if options.session?.level(of: key, in: options.keyspace) == .quorum {
      failure.message =
        "the session no longer tracks this key, so it must read more replicas: " + failure.message
    }
    return failure
  }

  private var problemWithWork: String? {
    switch work {
    case .watch where mode == .ap:
      "an ap keyspace does not support watches, because its writes have no single order; use a cp"
        + " keyspace"
    case .routed(let request, _): request.problem(in: mode)
    case .transaction where mode == .ap, .readTransaction where mode == .ap:
      "an ap keyspace does not support transactions, leases, or changing a time to live without a"
        + " put; use a cp keyspace"
    case .transaction where keyspace.isInternal, .readTransaction where keyspace.isInternal,
      .watch where keyspace.isInternal:
      "the keyspace '\(options.keyspace)' is internal and does not support a \(work.name)"
    default: nil
    }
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
    if case .scan = work {
      return "an ap keyspace does not support scans at level session, because a session token"
        + " tracks individual keys; use quorum, one or all"
    }
    if options.session == nil {
      return "a read at level session needs a session token; pass one (in kvctl, --session"
        + " FILE) or use another level"
    }
    return nil
  }

  private var problemWithCPOptions: String? {
    if options.context != nil {
      return "a cp keyspace does not support causal contexts; make the write conditional on the"
        + " version of the record instead"
    }
    guard options.timeToLive != nil else { return nil }
    switch work {
    case .mutate(_, .put), .mutate(_, .add): return lifetime?.problem
    case .transaction, .readTransaction:
      return "a transaction does not accept a time to live; set one on its operations instead"
    default: return "only puts and adds accept a time to live"
    }
  }
}
