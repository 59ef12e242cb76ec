internal import KVBase
internal import KVCommand
internal import KVWire

/// Finishing calls and building their error messages.
extension ClientCore {
  /// Finishes a call and releases its state. Responses that arrive later are ignored.
  mutating func finish(
    _ slot: Int32, _ outcome: consuming Outcome, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    if case .rejected(var failure) = outcome, failure.isOutage,
      peers.reachesOnlyOtherCluster(members: routes.view?.map.members.map(\.node) ?? [])
    {
      failure.reason = .otherCluster
      outcome = .rejected(failure)
    }
    let call = calls.ref(slot)
    let id = calls[slot].id
    let parent = calls[slot].parent
    let ticket = calls[slot].ticket
    let composite = calls[slot].composite
    let work = id == nil ? calls[slot].work : nil
    if calls[slot].isCounted {
      var latency: TimeAmount?
      switch outcome {
      case .rejected, .unknown: break
      default:
        let isFirst = calls[slot].attempts.count == 1
        latency = isFirst ? now.instant - calls[slot].attempts.lastSentAt : nil
      }
      concurrency.finished(after: latency, now: now.instant)
    }
    calls.remove(slot)
    if let ticket { release(ticket) }
    if composite >= 0 {
      for part in composites.end(composite) where calls.isLive(part) { calls.remove(part.slot) }
    }
    if let id {
      outputs.completions.append(.init(call: id, outcome: outcome))
    } else if let parent, let work, calls.isLive(parent) {
      partFinished(call, of: parent.slot, work, outcome, now, &outputs)
    }
  }

  /// Removes a finished mutation from its Raft group's window of in-flight mutations. Mutations
  /// that were queued for the same group can then proceed.
  mutating func release(_ ticket: SessionTicket) {
    sessions.release(ticket)
    while let call = sessions.nextWaiting(for: ticket.group) {
      guard calls.isLive(call), calls[call.slot].state == .waitingForSession,
        case .admitted(let next) = sessions.admit(call, to: ticket.group)
      else { continue }
      calls[call.slot].ticket = next
      calls.makeReady(call.slot)
    }
  }

  /// Passes the outcome of a sub-call to its parent call. If the sub-call failed, the parent fails
  /// too, unless the sub-call was only ending a client session.
  private mutating func partFinished(
    _ part: CallRef, of parent: Int32, _ work: Work, _ outcome: Outcome, _ now: Now,
    _ outputs: inout ClientOutputs
  ) {
    if case .endSession = work { return sessionEnded(part, of: parent, now, &outputs) }
    let composite = calls[parent].composite
    guard case .gets(_, let positions) = work,
      composites.receive(outcome, at: positions, for: composite)
    else {
      finish(parent, outcome, now, &outputs)
      return
    }
    composites.remove(part, from: composite)
    if let whole = composites.outcome(composite) { finish(parent, whole, now, &outputs) }
  }

  /// Finishes a call with an error. The outcome is `rejected` if every attempt is known to have had
  /// no effect, and `unknown` otherwise. A refused retry proves nothing about earlier attempts.
  mutating func fail(
    _ slot: Int32, _ failure: Failure, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    var failure = failure
    if calls[slot].attempts.uncertain == 0 {
      failure.notStarted = true
      finish(slot, .rejected(failure), now, &outputs)
    } else {
      failure.notStarted = false
      if calls[slot].work.isMutation {
        failure.message +=
          "; an earlier attempt may have taken effect or may still do so;"
          + " \(Self.adviceForUnknownOutcome(calls[slot].work))"
      }
      finish(slot, .unknown(failure), now, &outputs)
    }
  }

  /// Fails a call whose deadline has passed.
  mutating func expire(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    let call = calls[slot]
    let target = name(of: call)
    let time = call.options.timeout
    if call.attempts.uncertain > 0 {
      if call.isCounted { concurrency.timedOut(now: now.instant) }
      let remedy = Self.adviceForUnknownOutcome(call.work)
      let advice =
        call.work.isMutation
        ? "; the write may have taken effect or may still do so; \(remedy)" : "; retry"
      finish(
        slot,
        .unknown(
          Failure(
            .deadlineExceeded, .none, notStarted: false,
            "\(call.work.name)\(target) timed out after \(time) with no response\(advice)")),
        now, &outputs)
      return
    }
    if let denial = denial(of: call, now) { return fail(slot, denial, now, &outputs) }
    let refusal = call.state == .waitingForMap ? mapRefusal : call.lastFailure
    if let refusal, refusal.reason == .rateLimited { return fail(slot, refusal, now, &outputs) }
    var code = StatusCode.unavailable
    if call.lastFailure?.code == .resourceExhausted { code = .resourceExhausted }
    let cause = failureCause(call, now)
    let advice = advice(for: call)
    finish(
      slot,
      .rejected(
        Failure(
          code, call.lastFailure?.reason ?? .none, notStarted: true,
          "\(call.work.name)\(target) timed out after \(time)\(cause); nothing was changed;"
            + " \(advice)")),
      now, &outputs)
  }

  /// Fails a call before its deadline. Called if no candidate node could serve the call in the last
  /// retry round, and the call has waited long enough (see `mayFailEarly`).
  mutating func failEarly(
    _ slot: Int32, _ candidates: [Int32], _ now: Now, _ outputs: inout ClientOutputs
  ) {
    let call = calls[slot]
    if let denial = denial(of: call, now) { return fail(slot, denial, now, &outputs) }
    // Prefer the node's own error if it is more specific. In an ap keyspace, the coordinator knows
    // which replicas it could not reach.
    if let failure = call.lastFailure,
      failure.reason == .tooOld || failure.reason == .clock
        || failure.reason == .noQuorum && call.mode == .ap
    {
      fail(slot, failure, now, &outputs)
      return
    }
    var states: [String] = []
    var answered = 0
    for (position, peer) in candidates.enumerated() {
      if call.round.withoutQuorum >> UInt64(position) & 1 == 1 {
        answered += 1
      } else {
        states.append(peers.describe(Int(peer), now.instant))
      }
    }
    let list = states.joined(separator: ", ")
    let message: String
    switch call.route {
    case .group(let group) where answered > 0:
      let others = list.isEmpty ? "" : "; \(list)"
      // If the outcome of a write is unknown, `fail` appends the advice instead.
      let isUnknown = call.work.isMutation && call.attempts.uncertain > 0
      let advice = isUnknown ? "" : "; \(call.staleReadAdvice ?? "retry when more nodes are up")"
      message =
        "no quorum for \(name(ofGroup: group)) (\(answered) of \(candidates.count) replicas"
        + " responded\(others))\(advice)"
    case .group(let group):
      message =
        "no replica of \(name(ofGroup: group)) is reachable (\(list)); \(advice(for: call))"
    default:
      message = "\(list); \(advice(for: call))"
    }
    fail(
      slot, Failure(.unavailable, .noQuorum, notStarted: true, message), now, &outputs)
  }

  /// Returns the error for a call that no node has served, if the cause is a denial.
  func denial(of call: Call, _ now: Now) -> Failure? {
    if let failure = call.lastFailure, failure.isDenial { return failure }
    let candidates = call.state == .waitingForMap ? peers.usable : routes.candidates(of: call.route)
    return ConnectionDenial.failure(among: candidates, peers, now.instant)
  }

  // MARK: Error messages

  /// Returns the advice for a mutation whose outcome is unknown. Retries are deduplicated only
  /// within one call, so repeating the call could apply the mutation twice.
  private static func adviceForUnknownOutcome(_ work: Work) -> String {
    if case .meta(.access) = work {
      return "before repeating the request, list the users or roles to see if it took effect"
    }
    if case .transaction(let transaction) = work {
      if transaction.idempotencyKey != nil { return "repeat it with the same idempotency key" }
      return "read its keys before repeating the transaction, or it may be applied twice"
    }
    switch work {
    case .history, .routed: return "check whether it took effect before repeating it"
    default: break
    }
    guard case .mutate = work else {
      return "before repeating the request, list the keyspaces or members to see if it took effect"
    }
    return "read the key before repeating the write, or it may be applied twice"
  }

  func name(ofGroup group: Int) -> String {
    group == 0 ? "the meta group" : "partition \(group - 1)"
  }

  private func name(of call: Call) -> String {
    switch call.route {
    case .group(let group): " on \(name(ofGroup: group))"
    case .peer(let peer): " to \(peers.name(of: peer))"
    case .anyone, .unresolved: ""
    }
  }

  /// Returns the remedy for a failed call, based on the state of its candidate nodes.
  private func advice(for call: Call) -> String {
    if call.lastFailure?.reason == .noQuorum, let advice = call.staleReadAdvice { return advice }
    // A node responded, and its error message already explains the problem.
    if call.lastFailure != nil { return "retry" }
    switch call.state {
    case .waitingForSession: return "retry"
    case .waitingForMap: return mapRefusal == nil ? advice(on: peers.usable) : "retry"
    default: return advice(on: routes.candidates(of: call.route))
    }
  }

  func advice(on candidates: [Int32]) -> String {
    peers.advice(on: candidates).map { "\($0), then retry" } ?? "retry"
  }

  /// Returns the reason why the call could not be served, in parentheses, or an empty string.
  private func failureCause(_ call: Call, _ now: Now) -> String {
    if let failure = call.lastFailure {
      // The node that refused the call may have named a leader that this client cannot reach.
      guard let leader = failure.leader.flatMap(peers.index(of:)), !peers.isConnected(leader) else {
        return " (\(failure.message))"
      }
      return " (\(failure.message); \(peers.describe(leader, now.instant)))"
    }
    switch call.state {
    case .waitingForMap:
      return " (\(mapRefusal?.message ?? peers.describeUsable(now.instant)))"
    case .waitingForComparison: return " (not all endpoints have responded yet)"
    case .waitingForSession: return " (this client has too many writes in flight)"
    default:
      let candidates = routes.candidates(of: call.route)
      guard !candidates.isEmpty else { return "" }
      return " (\(candidates.map { peers.describe(Int($0), now.instant) }.joined(separator: ", ")))"
    }
  }
}
