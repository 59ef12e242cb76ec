internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVWire

/// Chooses the node for each attempt of a call, connects to that node, and sends the request.
///
/// A call to an ap keyspace goes to the first of the nearest healthy replicas, its coordinator.
/// A write that may be held continues with the other members if no replica has started it.
struct Dispatcher: Sendable {
  private let attemptTimeout: TimeAmount
  private let longAttemptTimeout: TimeAmount
  private let connectionWait: TimeAmount
  private let connectTimeout: TimeAmount

  init(settings: ClientSettings) {
    attemptTimeout = settings.attemptTimeout
    longAttemptTimeout = settings.longAttemptTimeout
    connectionWait = settings.connectionWait
    connectTimeout = settings.link.connectTimeout
  }

  /// Chooses the best node that the call has not tried yet in the current retry round (one pass
  /// over all nodes that could serve the call). Starts connecting to it if necessary.
  func dispatch(
    _ call: inout Call, _ ref: CallRef, in cluster: inout KnownCluster, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) -> CallStep {
    guard !cluster.comparison.holdsCalls else { return .wait(.waitingForComparison) }
    call.round.adopt(routesVersion: cluster.routes.version)
    var preference = call.preference
    if cluster.routes.isLocalFull, call.mode == .ap, !call.work.isMutation { preference = .first }
    let candidates = cluster.routes.candidates(of: call.route)
    var replicas: [Int32]?
    if preference.isRanked, let group: Int = call.route.group, !call.work.isRouted {
      let peers: [Int32] = cluster.routes.candidates(of: .group(group))
      cluster.ranking.measure(peers, &cluster.peers, now, &outputs)
      replicas = peers
    }
    while let position = cluster.nextCandidate(
      of: call.route, candidates, ranking: replicas, tried: call.round.tried, preference, now)
    {
      let peer = Int(candidates[position])
      call.round.markTried(position)
      // A node with a slow disk serves the call if the first retry round finds no better one.
      call.hasAlternative = false
      if let replicas, call.round.number == 0 {
        let tried: UInt64 = call.round.tried
        call.hasAlternative = candidates.indices.contains {
          tried >> UInt64($0) & 1 == 0 && replicas.contains(candidates[$0])
        }
      }
      switch cluster.peers.availability(of: peer, now) {
      case .ready:
        guard cluster.peers.isSilent(peer), hasReady(candidates, call.round, cluster.peers, now)
        else { return .send(peer: peer) }
      case .busy: continue
      case .unconnected:
        guard cluster.peers.hasHung(peer), hasReady(candidates, call.round, cluster.peers, now)
        else {
          cluster.peers.connect(peer, for: ref, now, &outputs)
          cluster.comparison.dial(&cluster.peers, now, &outputs)
          // A call that can only go to this peer waits for the full connect timeout.
          let timeout = call.route == .peer(peer) ? connectTimeout : connectionWait
          var until: Instant = now + timeout
          if call.hasAlternative, let end = cluster.ranking.firstConnectionDeadline(of: peer),
            end > now
          {
            until = min(until, end)
          }
          return .wait(.waitingForConnection(peer: peer), until: until)
        }
        cluster.peers.probe(peer, now, &outputs)
      case .unavailable: break
      }
      call.round.blocked |= 1 << UInt64(position)
    }
    return .endRound
  }

  /// Whether the call has an alternative: a node that is connected and responsive, and that the
  /// call has not tried in the current retry round.
  private func hasReady(
    _ candidates: [Int32], _ round: RetryRound, _ peers: PeerTable, _ now: Instant
  ) -> Bool {
    candidates.indices.contains { position in
      round.tried >> UInt64(position) & 1 == 0
        && peers.availability(of: Int(candidates[position]), now) == .ready
        && !peers.isSilent(Int(candidates[position]))
    }
  }

  /// Sends an attempt. `Call.encodeRequest` explains `stamp` and `clock`.
  func send(
    _ call: inout Call, _ ref: CallRef, to peer: Int, stamp: SessionStamp?, clock: HybridTime,
    in cluster: inout KnownCluster, _ now: Instant, _ outputs: inout ClientOutputs
  ) -> CallStep {
    let base = call.work.isLong ? longAttemptTimeout : attemptTimeout
    // The node may need two round trips of its own, to replicas that are as distant as this client.
    let travel: TimeAmount = cluster.peers.roundTrip(to: peer) * 3
    var answerBy = now + base * (1 << UInt64(min(call.attempts.count, 3))) + travel
    // Only an overdue attempt extends the deadline, so it must become overdue before that.
    if call.awaitsBusyLeader { answerBy = now + attemptTimeout }
    // A node holds a poll until it has an answer, so a late response does not mean a slow node.
    if call.work.isPoll { answerBy = call.deadline }
    // An earlier attempt to this peer timed out but is still pending. Keep waiting for its
    // response, because a second copy would only lengthen the Raft log or occupy a read thread.
    if let stream = call.attempts.overdue[peer] {
      return .wait(.sent(peer: peer, stream: stream), until: answerBy)
    }
    let stream = cluster.peers.openStream(peer, for: ref, now)
    call.attempts.begin(now)
    let start = outputs.sendBytes.count
    let epoch = cluster.routes.epoch(of: call.route)
    call.encodeRequest(epoch: epoch, stamp: stamp, clock: clock, now: now, into: &outputs.sendBytes)
    // A copy of a large request for another node would only compete with this one.
    if !call.awaitsBusyLeader {
      answerBy = answerBy + ClientLimits.transferTime(bytes: outputs.sendBytes.count - start)
    }
    outputs.send(.request, to: peer, stream: stream, from: start)
    return .wait(.sent(peer: peer, stream: stream), until: answerBy)
  }

  /// Handles the opening of a connection that the call has requested.
  func connected(_ call: inout Call, to peer: Int, in cluster: KnownCluster, _ now: Instant)
    -> CallStep
  {
    guard call.state == .waitingForConnection(peer: peer) else {
      // The call has moved on from this slow connection, but must not count it as unreachable.
      call.round.blocked &= ~cluster.routes.mask(of: peer, call.route, call.round)
      return .stay
    }
    let isReady = cluster.peers.availability(of: peer, now) == .ready
    return isReady && !cluster.comparison.holdsCalls ? .send(peer: peer) : .proceed
  }
}
