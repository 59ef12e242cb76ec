internal import KVBase
internal import KVCommand
internal import KVWire

/// Fetching the cluster map. The map is fetched when a call needs it, a response suggests that it
/// has changed, or a call's retry rounds keep failing.
extension ClientCore {
  /// Suspends the call until the next cluster map arrives. Always returns `false`, so that the
  /// `resolve` methods can return the result directly.
  mutating func waitForMap(_ slot: Int32, _ now: Now) -> Bool {
    calls.wait(slot, .waitingForMap)
    mapFetch.wait(calls.ref(slot))
    fetchMap(now)
    return false
  }

  /// Starts fetching the cluster map unless a fetch is already in progress.
  mutating func fetchMap(_ now: Now) {
    guard !mapFetch.isRunning(calls) else { return }
    var call = Call()
    call.work = .map
    call.began = now.instant
    let fetch = calls.insert(call)
    let earliest = mapFetch.begin(fetch)
    if now.instant < earliest { calls.wait(fetch.slot, .backingOff, until: earliest) }
  }

  /// Called when the client has tried every node and none returned the cluster map. If all nodes
  /// were unreachable (`isBlocked`), fails the calls that have waited long enough for the map. If
  /// no call is still waiting, abandons the fetch and returns `false`.
  mutating func endFetchRound(
    _ slot: Int32, isBlocked: Bool, _ now: Now, _ outputs: inout ClientOutputs
  ) -> Bool {
    var isWanted = false
    let denial = isBlocked ? denial(of: calls[slot], now) : nil
    for call in mapFetch.releaseWaiting()
    where calls.isLive(call) && calls[call.slot].state == .waitingForMap {
      guard isBlocked, mayFailEarlyWithoutMap(call.slot, now) else {
        mapFetch.wait(call)
        isWanted = true
        continue
      }
      let failure = Failure(
        .unavailable, .none, notStarted: true,
        "no node is reachable (\(peers.describeUsable(now.instant))); "
          + advice(on: peers.usable))
      fail(call.slot, denial ?? failure, now, &outputs)
    }
    if !isWanted, let fetch = mapFetch.abandon() { calls.remove(fetch.slot) }
    return isWanted
  }

  private func mayFailEarlyWithoutMap(_ slot: Int32, _ now: Now) -> Bool {
    ConnectionDenial.isUnanimous(among: peers.usable, peers)
      ? now.instant - calls[slot].began >= settings.noQuorumTimeout
      : calls[slot].mayFailEarly(after: settings.noQuorumTimeout, now.instant)
  }

  /// The last error that a node returned instead of the cluster map, or `nil` if there was none or
  /// no fetch is in progress.
  var mapRefusal: Failure? {
    guard let fetch = mapFetch.running, calls.isLive(fetch) else { return nil }
    return calls[fetch.slot].lastFailure
  }

  /// Installs a cluster map that a node has returned. Finishes the call that fetched the map and
  /// resumes the calls that were waiting for it. If the map is unacceptable, returns the reason and
  /// leaves the call unfinished.
  mutating func mapArrived(
    _ slot: Int32, _ new: ClusterView, _ now: Now, _ outputs: inout ClientOutputs
  ) -> String? {
    if let problem = routes.problem(with: new) { return problem }
    if peers.count + new.map.members.count > ClientLimits.peers {
      return "too many nodes: adding the \(new.map.members.count) nodes of the cluster map would "
        + "exceed the client's limit of \(ClientLimits.peers) known nodes"
    }
    guard !comparison.awaitsCluster else {
      // The node was empty when it sent its HELLO. The map is fetched again after the comparison.
      beginComparison(now, &outputs)
      calls.makeReady(slot)
      return nil
    }
    install(new)
    mapFetch.arrived(by: calls.ref(slot), now.instant)
    finish(slot, .map(new), now, &outputs)
    for call in mapFetch.releaseWaiting()
    where calls.isLive(call) && calls[call.slot].state == .waitingForMap {
      calls.makeReady(call.slot)
    }
    return nil
  }

  /// Adopts the cluster map `new` unless it is older than the current one. Even an older map is
  /// used to fill in unknown group leaders.
  private mutating func install(_ new: ClusterView) {
    if routes.adopt(new) {
      for member in new.map.members { peers.learn(member.node, member.address) }
      sessions.prepare(groups: new.map.replicaSets.count)
      routes.rebuild(peers)
    }
    routes.learnLeaders(new.leaders, peers)
  }
}
