internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// Sends clock queries, responds to them, and passes the responses to the node's clocks.
enum ClockExchange {
  /// Queries all peers if a round was requested.
  static func sendQueries(
    using shared: inout APSharedState, given status: NodeStatus, into outputs: inout NodeOutputs
  ) {
    guard let round = shared.clockRounds.next(now: shared.now.instant) else { return }
    for peer in status.peers.peers {
      send(.request(round: round), to: peer.node, given: status, into: &outputs)
    }
  }

  /// Handles a query or a response. Returns true if writes that wait for clocks may now be ready.
  /// `isAwaited` is whether there are such writes.
  static func receive(
    _ message: ClockMessage, isAwaited: Bool, using shared: inout APSharedState,
    given status: NodeStatus, into outputs: inout NodeOutputs
  ) -> Bool {
    let peer = message.from.node
    switch message.body {
    case .request(let round):
      let response = ClockMessage.Body.response(
        round: round, max(shared.clocks.versionTime, shared.clocks.otherWorkersTime),
        physical: shared.clocks.rawNow.wallMilliseconds)
      send(response, to: peer, given: status, into: &outputs)
      return false
    case .response(let round, let time, let physical):
      if let start = shared.clockRounds.start(of: round) {
        shared.clocks.measure(peer, physical: physical, queriedAt: start)
      }
      // Follow a peer whose version time runs ahead, but not one that only has a wrong wall clock.
      if time.isFarAhead(of: physical) { shared.clocks.keepPace(with: time) }
      return isAwaited && shared.clocks.observe(time)
        && shared.clockRounds.recordResponse(round, by: peer)
    }
  }

  private static func send(
    _ body: ClockMessage.Body, to peer: NodeID, given status: NodeStatus,
    into outputs: inout NodeOutputs
  ) {
    guard let connection = status.peers.connection(to: peer) else { return }
    outputs.peerFrames.append(ClockMessage(from: status.node, to: peer, body), on: connection)
  }
}
