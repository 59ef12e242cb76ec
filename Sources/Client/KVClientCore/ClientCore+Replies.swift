internal import KVBase
internal import KVCommand
internal import KVWire

/// Handling responses from nodes.
extension ClientCore {
  /// Handles the payload of a RESPONSE frame. Responses to finished calls and unsolicited responses
  /// are ignored. A response that cannot be decoded closes the connection.
  mutating func handleResponse(
    _ stream: UInt32, _ payload: Bytes, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard let call = peers.closeStream(peer, stream, now.instant) else { return }
    let reply: Reply
    do {
      reply = try Reply(decoding: payload)
    } catch {
      attemptLost(call, stream, peer, now, &outputs)
      peers.violatedProtocol(
        peer, error, "cannot decode the response: \(error)", now.instant, &outputs)
      return
    }
    if calls.isLive(call) {
      let slot = call.slot
      let isCurrent = calls[slot].state == .sent(peer: peer, stream: stream)
      if case .failed(let failure) = reply {
        let isDefinite = failure.notStarted || !calls[slot].work.isMutation
        calls[slot].attempts.end(at: peer, stream: stream, isCertain: isDefinite)
        handleRefusal(slot, failure, by: peer, isCurrent: isCurrent, isDefinite, now, &outputs)
      } else {
        calls[slot].attempts.end(at: peer, stream: stream, isCertain: true)
        handleReply(slot, reply, by: peer, isCurrent: isCurrent, now, &outputs)
      }
    }
    peers.closeIfIdle(peer, now.instant, &outputs)
  }

  // MARK: Successful responses

  private mutating func handleReply(
    _ slot: Int32, _ reply: Reply, by peer: Int, isCurrent: Bool, _ now: Now,
    _ outputs: inout ClientOutputs
  ) {
    if calls[slot].mode == .ap { return handleAPReply(slot, reply, by: peer, now, &outputs) }
    // Matching a pair copies both values, so the most frequent replies are matched alone.
    switch reply {
    case .read(.record(let record), let receipt):
      guard case .get = calls[slot].work else { break }
      learnLeader(slot, from: receipt, peer)
      return finish(slot, .record(record, receipt), now, &outputs)
    case .applied(let result, let receipt):
      guard let result = calls[slot].expected(result) else { break }
      learnLeader(slot, from: receipt, peer)
      return handleResult(slot, result, receipt, isCurrent: isCurrent, now, &outputs)
    default: break
    }
    handleOtherReply(slot, reply, by: peer, now, &outputs)
  }

  @inline(never) private mutating func handleOtherReply(
    _ slot: Int32, _ reply: Reply, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch (calls[slot].work, reply) {
    case (.watch(_, let request), .watch(let parts))
    where parts.map(\.partition) == request.cursors.map(\.partition):
      finish(slot, .watch(parts), now, &outputs)
    case (.endSession, .applied(.done, let receipt)):
      learnLeader(slot, from: receipt, peer)
      finish(slot, .applied(.done, receipt), now, &outputs)
    case (.gets(let keys, _), .read(.records(let records), let receipt))
    where keys.count == records.count:
      learnLeader(slot, from: receipt, peer)
      finish(slot, .records(records, [receipt]), now, &outputs)
    case (.page(_, let partition), .read(.page(let records, let more), let receipt)):
      learnLeader(slot, from: receipt, peer)
      guard calls[slot].id != nil else {
        return pagesArrived(slot, [(partition, .records(records), more)], by: peer, now, &outputs)
      }
      var page = ScanPage(records: records, next: more ? records.last?.key : nil)
      page.receipt = receipt
      finish(slot, .page(page), now, &outputs)
    case (.page(let scan, _), .pages(let pages)) where !scan.otherPartitions.isEmpty:
      let found = pages.map {
        (Int($0.receipt.group.rawValue) - 1, PartitionPage.records($0.records), $0.more)
      }
      pagesArrived(slot, found, by: peer, now, &outputs)
    case (.get, .read(.keyspaceDropped, _)), (.gets, .read(.keyspaceDropped, _)),
      (.page, .read(.keyspaceDropped, _)), (.get, .applied(.keyspaceDropped, _)),
      (.gets, .applied(.keyspaceDropped, _)), (.page, .applied(.keyspaceDropped, _)),
      (.watch, .applied(.keyspaceDropped, _)):
      keyspaceDropped(slot, now, &outputs)
    // A restore has made `default` an ap keyspace. Resending a write would store it again.
    case (.mutate, .stored) where calls[slot].keyspace == .default,
      (.get, .values) where calls[slot].keyspace == .default:
      fetchMap(now)
      handleAPReply(slot, reply, by: peer, now, &outputs)
    case (.gets, .valuesOfKeys) where calls[slot].keyspace == .default,
      (.page, .keyPage) where calls[slot].keyspace == .default:
      fetchMap(now)
      let message = "keyspace mode changed: a restore has made 'default' an ap keyspace; retry"
      fail(slot, Failure(.unavailable, .wrongMode, notStarted: true, message), now, &outputs)
    case (.map, .map(let view)):
      if let problem = mapArrived(slot, view, now, &outputs) {
        protocolViolation(slot, problem, by: peer, now, &outputs)
      }
    default: handleRoutedReply(slot, reply, by: peer, now, &outputs)
    }
  }

  mutating func handleRoutedReply(
    _ slot: Int32, _ reply: Reply, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard case .routed(let request, _) = calls[slot].work, let outcome = request.outcome(of: reply)
    else {
      let problem = "the response does not match the request"
      return protocolViolation(slot, problem, by: peer, now, &outputs)
    }
    if case .applied(_, let receipt) = outcome { learnLeader(slot, from: receipt, peer) }
    finish(slot, outcome, now, &outputs)
  }

  /// Handles a response that violates the protocol. The connection can no longer be trusted, so it
  /// is closed and the effect of the request counts as unknown.
  mutating func protocolViolation(
    _ slot: Int32, _ what: String, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    calls[slot].attempts.distrustResponse()
    markBlocked(slot, peer)
    if !calls[slot].mayResend {
      let failure = Failure(
        .internal, .none, notStarted: false,
        "protocol violation by \(peers.name(of: peer)): \(what)")
      fail(slot, failure, now, &outputs)
    } else if case .sent = calls[slot].state {
      calls.makeReady(slot)
    }
    peers.violatedProtocol(peer, .invalid("response"), what, now.instant, &outputs)
  }

  private mutating func learnLeader(_ slot: Int32, from receipt: Receipt, _ peer: Int) {
    switch receipt.served {
    case .commit, .readIndex, .lease: routes.confirmLeader(peer, of: calls[slot].route)
    case .session, .stale: break
    }
  }

  private mutating func handleResult(
    _ slot: Int32, _ result: CommandResult, _ receipt: Receipt, isCurrent: Bool, _ now: Now,
    _ outputs: inout ClientOutputs
  ) {
    switch result {
    case .sessionExpired(let time):
      let failure = Failure(
        .aborted, .none, notStarted: true, "the client session has expired in the Raft group",
        renewAt: time)
      sessionRefused(slot, failure, isCurrent: isCurrent, now, &outputs)
    case .createdAhead(let time):
      let failure = Failure(
        .aborted, .none, notStarted: true,
        "client session refused: the Raft group has too many sessions with a creation time in the"
          + " future; check that the clients' clocks are correct",
        renewAt: time)
      sessionRefused(slot, failure, isCurrent: isCurrent, now, &outputs)
    case .sequenceTooLow:
      let failure = Failure(
        .aborted, .none, notStarted: true,
        "stale sequence number: the request was already answered and its result discarded")
      sessionRefused(slot, failure, isCurrent: isCurrent, now, &outputs)
    case .sequenceReused:
      // The group has stored a different command's result under this sequence number. No attempt of
      // this call can have taken effect, and none will.
      let failure = Failure(
        .invalidArgument, .none, notStarted: true,
        "client ID and sequence number were already used for a different command; nothing was"
          + " changed; create a separate client in each process")
      finish(slot, .rejected(failure), now, &outputs)
    case .tooManyUnacknowledged:
      guard isCurrent else { return }
      calls[slot].lastFailure = Failure(
        .resourceExhausted, .overloaded, notStarted: true,
        "too many unacknowledged writes: the Raft group keeps each result until this client "
          + "acknowledges it, and the limit per client is reached")
      backOff(slot, atLeast: settings.shortestBackoff, now)
    // Another attempt that is still on its way may have an effect, which this reply would hide.
    case _
    where result.isUnrecorded && calls[slot].work.isMutation && calls[slot].attempts.uncertain > 0:
      if isCurrent { calls.makeReady(slot) }
    case .keyspaceDropped:
      keyspaceDropped(slot, now, &outputs)
    case .keyspace(let descriptor):
      // The response to a drop contains the descriptor of the keyspace that was removed.
      if case .meta(.dropKeyspace) = calls[slot].work {
        routes.forget(descriptor.name)
      } else {
        routes.define(descriptor)
      }
      fetchMap(now)
      finish(slot, .applied(result, receipt), now, &outputs)
    case .keyspaceExists(let descriptor):
      routes.define(descriptor)
      finish(slot, .applied(result, receipt), now, &outputs)
    case .done, .noSuchKeyspace:
      if case .meta(.dropKeyspace(let name)) = calls[slot].work {
        routes.forget(name)
        fetchMap(now)
      }
      finish(slot, .applied(result, receipt), now, &outputs)
    // Results of key mutations and refusals by the meta group go to the caller unchanged.
    default:
      finish(slot, .applied(result, receipt), now, &outputs)
    }
  }

  /// Handles a Raft group's refusal of this client's session, for example because the session has
  /// expired. This attempt had no effect, but the refusal does not reveal whether an earlier
  /// attempt did.
  ///
  /// The call is retried under a new client ID if all earlier attempts are known to have had no
  /// effect, at most `ClientLimits.sessionRenewals` times. A client ID contains its creation time.
  /// The retry therefore also requires that the refusal names a creation time that the group
  /// accepts (`renewAt`).
  private mutating func sessionRefused(
    _ slot: Int32, _ failure: Failure, isCurrent: Bool, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    calls[slot].lastFailure = failure
    guard isCurrent || calls[slot].attempts.uncertain > 0 else { return }
    guard calls[slot].attempts.uncertain == 0, failure.renewAt > 0,
      calls[slot].renewals < ClientLimits.sessionRenewals, let ticket = calls[slot].ticket
    else {
      fail(slot, failure, now, &outputs)
      return
    }
    calls[slot].ticket = sessions.renewed(ticket, createdAt: failure.renewAt)
    calls[slot].renewals += 1
    calls[slot].round.begin()
    // One new client ID normally suffices, so retry immediately the first time. Repeated refusals
    // mean that many clients are arriving at once, so back off.
    if calls[slot].renewals == 1 {
      calls.makeReady(slot)
    } else {
      backOff(slot, atLeast: settings.shortestBackoff, now)
    }
  }

  private mutating func keyspaceDropped(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    let name = calls[slot].options.keyspace
    routes.forget(name, calls[slot].keyspace)
    fetchMap(now)
    let failure = Failure(
      .notFound, .unknownKeyspace, notStarted: true, "keyspace '\(name)' was dropped")
    finish(slot, .rejected(failure), now, &outputs)
  }

  // MARK: Refusals

  private mutating func handleRefusal(
    _ slot: Int32, _ failure: Failure, by peer: Int, isCurrent: Bool, _ isDefinite: Bool,
    _ now: Now, _ outputs: inout ClientOutputs
  ) {
    followLeaderHint(slot, failure, by: peer)
    guard isCurrent else { return }
    // A denial explains more than the redirects that follow it.
    if calls[slot].round.denials == 0 || failure.isDenial { calls[slot].lastFailure = failure }
    if calls[slot].work.isWatch, failure.reason == .unknownKeyspace { fetchMap(now) }
    if !isDefinite || calls[slot].work.isWatch, !calls[slot].mayResend {
      fail(slot, failure, now, &outputs)
      return
    }
    if failure.isDenial { return denied(slot, failure, by: peer, now, &outputs) }
    switch failure.reason {
    case .notLeader, .noLeader, .starting, .shuttingDown, .leadershipLost, .expired:
      calls.makeReady(slot)
    case .notReplica, .mapBehind:
      if failure.reason == .notReplica { reroute(failure.route, now) }
      calls.makeReady(slot)
    case .noQuorum:
      calls[slot].round.withoutQuorum |= mask(of: peer, for: slot)
      markBlocked(slot, peer)
      calls.makeReady(slot)
    case .tooOld, .clock, .otherCluster:
      markBlocked(slot, peer)
      calls.makeReady(slot)
    case .overloaded where calls[slot].mode == .ap:
      calls.makeReady(slot)
    case .rateLimited: rateLimited(slot, failure, now, &outputs)
    case .overloaded:
      backOff(slot, atLeast: min(failure.retryAfter, .seconds(1)), now)
    case .unknownKeyspace:
      // Either the node's cluster map or the client's may be stale. Refetch the map and resolve the
      // keyspace again.
      fetchMap(now)
      // A saga names its steps' keyspaces in the plan, which only the caller can build again.
      if calls[slot].keyspace == .sagas { return fail(slot, failure, now, &outputs) }
      calls[slot].route = .unresolved
      backOff(slot, atLeast: .zero, now)
    case .createdAhead:
      sessionRefused(slot, failure, isCurrent: true, now, &outputs)
    case .wrongMode, .malformed:
      fail(slot, failure, now, &outputs)
    case .none:
      refusedWithoutReason(slot, failure, now, &outputs)
    }
  }

  /// Asks a second node, because the first may not have applied a recent grant yet.
  private mutating func denied(
    _ slot: Int32, _ failure: Failure, by peer: Int, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    // Only the node that reads a saga's record can deny it. The others would redirect to that node.
    if case .get = calls[slot].work, calls[slot].keyspace == .sagas {
      return fail(slot, failure, now, &outputs)
    }
    markBlocked(slot, peer)
    calls[slot].round.denials += 1
    guard calls[slot].round.denials > 1, !mapFetch.isFetch(calls.ref(slot)) else {
      return calls.makeReady(slot)
    }
    fail(slot, failure, now, &outputs)
  }

  /// Waits for as long as the node asks, or fails at once if the deadline comes first. The call
  /// does not evade the limit by moving on to another node.
  private mutating func rateLimited(
    _ slot: Int32, _ failure: Failure, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    calls[slot].lastFailure = failure
    let remaining = max(calls[slot].deadline, now.instant) - now.instant
    guard failure.retryAfter < remaining else { return fail(slot, failure, now, &outputs) }
    // Jitter separates the calls that were limited together.
    let wait = failure.retryAfter.nanoseconds
    let slack = min(wait, remaining.nanoseconds - wait) / 2
    let jitter = random.amount(from: .zero, to: TimeAmount(nanoseconds: slack))
    backOff(slot, atLeast: failure.retryAfter + jitter, now)
  }

  /// Reroutes after a request reached a node that has no replica of the group. If the response
  /// includes the replica set, that is enough to retry. The full cluster map is fetched in the
  /// background.
  private mutating func reroute(_ route: GroupRoute?, _ now: Now) {
    if let route, peers.count + route.replicas.count <= ClientLimits.peers {
      for replica in route.replicas where !replica.address.isEmpty {
        peers.learn(replica.id, replica.address)
      }
      _ = routes.adopt(route, peers)
    }
    fetchMap(now)
  }

  private mutating func refusedWithoutReason(
    _ slot: Int32, _ failure: Failure, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    switch failure.code {
    case .unavailable, .aborted, .cancelled, .deadlineExceeded:
      calls.makeReady(slot)
    case .resourceExhausted:
      if splitMultiGet(slot) { return }
      if calls[slot].mode == .ap {
        // The key has too many siblings or they are too large. Retrying would not help.
        fail(slot, failure, now, &outputs)
        return
      }
      backOff(slot, atLeast: min(failure.retryAfter, .seconds(1)), now)
    case .ok, .unknown, .invalidArgument, .notFound, .alreadyExists, .permissionDenied,
      .failedPrecondition, .outOfRange, .unimplemented, .internal, .dataLoss, .unauthenticated:
      fail(slot, failure, now, &outputs)
    }
  }

  /// Updates the presumed leader of the call's Raft group after `peer` has refused the call. The
  /// refusal may name the current leader.
  private mutating func followLeaderHint(_ slot: Int32, _ failure: Failure, by peer: Int) {
    guard case .group(let group) = calls[slot].route, calls[slot].mode == .cp else { return }
    switch failure.reason {
    case .notLeader, .noLeader, .noQuorum, .leadershipLost, .shuttingDown, .notReplica: break
    default: return
    }
    routes.denyLeader(peer, of: group)
    guard let leader = failure.leader, let hinted = peers.index(of: leader), hinted != peer else {
      return
    }
    routes.suggestLeader(hinted, of: group)
    calls[slot].round.retry(mask(of: hinted, for: slot))
  }
}
