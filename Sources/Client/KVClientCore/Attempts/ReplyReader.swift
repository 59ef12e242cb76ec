internal import KVBase
internal import KVCommand
internal import KVWire

/// Matches a successful response with its call, and learns about leaders and keyspaces from it.
struct ReplyReader: Sendable {
  /// The latest hybrid timestamp received from an ap keyspace. It is sent with each ap request, so
  /// that this client's writes are ordered after everything that the client has seen.
  private(set) var clock = HybridTime.zero

  /// Handles the reply to the attempt on `stream`.
  mutating func read(
    _ reply: Reply, to call: inout Call, stream: UInt32, from peer: Int, _ routes: inout RouteTable
  ) -> CallStep {
    call.attempts.end(at: peer, stream: stream, isCertain: true)
    if call.mode == .ap {
      if routes.isLocalFull, case .mutate(_, .put) = call.work {
        routes.putAnswered(by: peer, isFull: false)
      }
      return readAP(reply, to: call.work, from: peer)
    }
    // Matching a pair copies both values, so the most frequent replies are matched alone.
    switch reply {
    case .read(.record(let record), let receipt):
      guard case .get = call.work else { break }
      routes.learnLeader(peer, of: call.route, from: receipt)
      return .finish(.record(record, receipt))
    case .applied(let result, let receipt):
      guard let result = call.expected(result) else { break }
      routes.learnLeader(peer, of: call.route, from: receipt)
      let isCurrent = call.state == .sent(peer: peer, stream: stream)
      return Self.read(result, receipt, to: &call, isCurrent: isCurrent, &routes)
    default: break
    }
    return readOther(reply, to: &call, from: peer, &routes)
  }

  @inline(never) private mutating func readOther(
    _ reply: Reply, to call: inout Call, from peer: Int, _ routes: inout RouteTable
  ) -> CallStep {
    switch (call.work, reply) {
    case (.watch(_, let request), .watch(let parts))
    where parts.map(\.partition) == request.cursors.map(\.partition):
      return .finish(.watch(parts))
    case (.endSession, .applied(.done, let receipt)):
      routes.learnLeader(peer, of: call.route, from: receipt)
      return .finish(.applied(.done, receipt))
    case (.gets(let keys, _), .read(.records(let records), let receipt))
    where keys.count == records.count:
      routes.learnLeader(peer, of: call.route, from: receipt)
      return .finish(.records(records, [receipt]))
    case (.page(_, let partition), .read(.page(let records, let more), let receipt)):
      routes.learnLeader(peer, of: call.route, from: receipt)
      if call.id == nil {
        let page = ReceivedPage(
          partition: partition, contents: .records(records, receipt), more: more)
        return .mergePages([page], peer: peer)
      }
      var page = ScanPage(records: records, next: more ? records.last?.key : nil)
      page.receipt = receipt
      return .finish(.page(page))
    case (.page(let scan, _), .pages(let pages)) where !scan.otherPartitions.isEmpty:
      return .mergePages(pages.map(ReceivedPage.init), peer: peer)
    case (.page, .pages(let pages)) where call.cut != nil && pages.count == 1,
      (.gets, .pages(let pages)) where call.cut != nil && pages.count == 1:
      routes.learnLeader(peer, of: call.route, from: pages[0].receipt)
      return .mergePages([ReceivedPage(pages[0])], peer: peer)
    case (.get, .read(.keyspaceDropped, _)), (.gets, .read(.keyspaceDropped, _)),
      (.page, .read(.keyspaceDropped, _)), (.get, .applied(.keyspaceDropped, _)),
      (.gets, .applied(.keyspaceDropped, _)), (.page, .applied(.keyspaceDropped, _)),
      (.watch, .applied(.keyspaceDropped, _)):
      return Self.keyspaceDropped(&call, &routes)
    // A restore has made `default` an ap keyspace. Resending a write would store it again.
    case (.mutate, .stored) where call.keyspace == .default,
      (.get, .values) where call.keyspace == .default:
      routes.needsMap = true
      return readAP(reply, to: call.work, from: peer)
    case (.gets, .valuesOfKeys) where call.keyspace == .default,
      (.page, .keyPage) where call.keyspace == .default:
      routes.needsMap = true
      let message = "keyspace mode changed: a restore has made 'default' an ap keyspace; retry"
      return .refuse(.unavailable, .wrongMode, message)
    case (.map, .map(let view)): return .installMap(view, peer: peer)
    case (.routed(let request, _), _):
      guard let outcome = request.outcome(of: reply) else { return Self.mismatch(peer) }
      if case .applied(_, let receipt) = outcome {
        routes.learnLeader(peer, of: call.route, from: receipt)
      }
      return .finish(outcome)
    default: return Self.mismatch(peer)
    }
  }

  private mutating func readAP(_ reply: Reply, to work: Work, from peer: Int) -> CallStep {
    switch (work, reply) {
    case (.mutate, .stored(let receipt)):
      clock = max(clock, receipt.clock)
      return .finish(.stored(receipt))
    case (.get, .values(let found, let receipt)):
      clock = max(clock, receipt.clock)
      return .finish(.values(found, receipt))
    case (.gets(let keys, _), .values(let found, let receipt)) where keys.count == 1:
      clock = max(clock, receipt.clock)
      return .finish(.valuesOfKeys([found], [receipt]))
    case (.gets(let keys, _), .valuesOfKeys(let found, let receipt))
    where keys.count == found.count:
      clock = max(clock, receipt.clock)
      return .finish(.valuesOfKeys(found, [receipt]))
    case (.page(_, let partition), .keyPage(let keys, let more, let receipt)):
      clock = max(clock, receipt.clock)
      let page = ReceivedPage(partition: partition, contents: .keys(keys), more: more)
      return .mergePages([page], peer: peer)
    case (.routed(let request, _), _):
      return request.outcome(of: reply).map(CallStep.finish) ?? Self.mismatch(peer)
    default: return Self.mismatch(peer)
    }
  }

  private static func mismatch(_ peer: Int) -> CallStep {
    .protocolViolation("the response does not match the request", peer: peer)
  }

  /// `isCurrent` is `false` if the call has moved on from the attempt that got this result.
  private static func read(
    _ result: CommandResult, _ receipt: Receipt, to call: inout Call, isCurrent: Bool,
    _ routes: inout RouteTable
  ) -> CallStep {
    switch result {
    case .sessionExpired(let time):
      let failure = Failure(
        .aborted, .none, notStarted: true, "the client session has expired in the Raft group",
        renewAt: time)
      return call.sessionRefused(failure, isCurrent: isCurrent)
    case .createdAhead(let time):
      let failure = Failure(
        .aborted, .none, notStarted: true,
        "client session refused: its creation time is ahead of the Raft group's time; check that"
          + " the clocks of the clients and nodes are correct",
        renewAt: time)
      return call.sessionRefused(failure, isCurrent: isCurrent)
    case .sequenceTooLow:
      let failure = Failure(
        .aborted, .none, notStarted: true,
        "stale sequence number: the request was already answered and its result discarded")
      return call.sessionRefused(failure, isCurrent: isCurrent)
    case .sequenceReused:
      // The group has stored a different command's result under this sequence number. No attempt of
      // this call can have taken effect, and none will.
      let failure = Failure(
        .invalidArgument, .none, notStarted: true,
        "client ID and sequence number were already used for a different command; nothing was"
          + " changed; create a separate client in each process")
      return .finish(.rejected(failure))
    case .tooManyUnacknowledged:
      guard isCurrent else { return .stay }
      call.lastFailure = Failure(
        .resourceExhausted, .overloaded, notStarted: true,
        "too many unacknowledged writes: the Raft group keeps each result until this client "
          + "acknowledges it, and the limit per client is reached")
      return .backOffBriefly
    case .keyspaceDropped: return keyspaceDropped(&call, &routes)
    case .keyspace(let descriptor):
      // The response to a drop contains the descriptor of the keyspace that was removed.
      if case .meta(.dropKeyspace) = call.work {
        routes.forget(descriptor.name)
      } else {
        routes.define(descriptor)
      }
      routes.needsMap = true
    case .keyspaceExists(let descriptor): routes.define(descriptor)
    case .done, .noSuchKeyspace:
      guard case .meta(.dropKeyspace(let name)) = call.work else { break }
      routes.forget(name)
      routes.needsMap = true
    default:
      // Another attempt that is still in flight may have an effect, which this reply would hide.
      if call.attempts.uncertain > 0, call.work.isMutation, result.isUnrecorded {
        return isCurrent ? .proceed : .stay
      }
      if case .redis(let own) = result, let part = ResultPart(own) {
        // The write has taken effect, so no later failure may end the call as rejected.
        if own.isRecorded { call.attempts.distrustResponse() }
        return add(part, receipt, to: &call) ?? (isCurrent ? .proceed : .stay)
      }
    }
    // Results of key mutations and refusals by the meta group go to the caller unchanged.
    return .finish(.applied(result, receipt))
  }

  /// The call keeps its sequence number until the last part, so its session keeps the result.
  /// Returns `nil` if the part is outdated.
  private static func add(_ part: ResultPart, _ receipt: Receipt, to call: inout Call) -> CallStep?
  {
    guard case .routed(var request, let writes) = call.work, request.add(part) else { return nil }
    if part.isLast { return .finish(.applied(.redis(request.joinedResult), receipt)) }
    call.work = .routed(request, writes: writes)
    call.round = RetryRound()
    return .fetchPart
  }

  /// The group has dropped the keyspace while the request was in flight. If the call has certainly
  /// had no effect, it looks the name up again, because a restore may have replaced the keyspace.
  private static func keyspaceDropped(_ call: inout Call, _ routes: inout RouteTable) -> CallStep {
    routes.forget(call.options.keyspace, call.keyspace)
    routes.needsMap = true
    let failure = call.keyspaceDropped
    guard call.mayHaveWritten || call.work.isPoll else {
      call.lastFailure = failure
      call.route = .unresolved
      return .backOff(atLeast: .zero)
    }
    // A leader refuses a routed write without consulting the session, which may have the result of
    // an earlier attempt. For any other write, this reply is the session's result.
    if case .routed(_, writes: true) = call.work { return .fail(failure) }
    return .finish(.rejected(failure))
  }
}
