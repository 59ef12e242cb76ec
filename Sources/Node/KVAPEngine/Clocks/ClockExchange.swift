internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// Sends clock queries, responds to them, and passes the responses to the node's clocks.
enum ClockExchange {
  /// Queries all peers if a round was requested.
  static func sendQueries(
    now: Instant, _ node: inout APSharedState, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard let round = node.clockRounds.next(now: now) else { return }
    for peer in host.peers.peers { send(.request(round: round), to: peer.node, host, &outputs) }
  }

  /// Handles a query or a response. Returns true if writes that wait for clocks may now be ready.
  /// `isAwaited` is whether there are such writes. `rawNow` is the uncorrected time.
  static func receive(
    _ message: ClockMessage, isAwaited: Bool, now rawNow: Now, _ node: inout APSharedState,
    _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) -> Bool {
    let now = node.corrected(rawNow)
    let peer = message.from.node
    switch message.body {
    case .request(let round):
      let response = ClockMessage.Body.response(
        round: round, node.versionTime, physical: rawNow.wallMilliseconds)
      send(response, to: peer, host, &outputs)
      return false
    case .response(let round, let time, let physical):
      if let start = node.clockRounds.start(of: round) {
        node.offsets.recordMeasurement(peer, physical: physical, sent: start, received: now.instant)
      }
      // Follow a peer whose version time runs ahead, but not one that only has a wrong wall clock.
      if time.isFarAhead(of: physical) { node.clock.keepPace(with: time, now: now) }
      return isAwaited && node.clock.observe(time, physical: now.wallMilliseconds)
        && node.clockRounds.recordResponse(round, by: peer)
    }
  }

  private static func send(
    _ body: ClockMessage.Body, to peer: NodeID, _ host: NodeStatus, _ outputs: inout NodeOutputs
  ) {
    guard let connection = host.peers.connection(to: peer) else { return }
    outputs.peerFrames.append(ClockMessage(from: host.node, to: peer, body), on: connection)
  }
}
