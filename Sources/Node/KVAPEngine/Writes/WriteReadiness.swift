internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// The conditions that a write must meet before it gets its version and is sent: clock readings
/// from enough replicas, an available timestamp, and replicas with spare capacity.
enum WriteReadiness {
  /// Returns an error if the node's clock is quarantined, or if a client's put would depend on a
  /// full disk. `needed` is the number of replicas that the write's level requires.
  static func refusal(
    _ value: Bytes?, by caller: Requester, _ partition: PartitionID, _ set: QuorumSet,
    _ needed: Int, _ node: borrowing APSharedState, _ host: NodeStatus
  ) -> Failure? {
    if let reason = node.clockProblem { return APRefusals.quarantined(host.node, reason) }
    guard host.disk.isAnyFull, value != nil, case .client = caller else { return nil }
    let group = GroupID(partition: partition)
    let failure = host.lackOfSpace(in: group, set.replicas, needed: needed)
    guard host.disk.isFull, failure?.reason != .malformed else { return failure }
    return Refusals.diskFull(on: [host.node], in: group, retry: .elsewhere)
  }

  /// Returns a write's first phase after any sibling count. It needs no clock query at clock level
  /// `one`, with a reserved version, or if this replica is the only one.
  static func firstPhase(
    _ request: APRequest, _ set: QuorumSet, _ node: inout APSharedState
  ) -> WriteOperation.Phase {
    if case .preassigned = request.versioning { return .awaitsTime }
    return clockLevel(request, node) == .one || set.count == 1
      || APEngineFault.writeWithoutClocks.isPlanted
      ? .awaitsTime : .awaitsClocks(round: node.clockRounds.requestRound())
  }

  /// Returns the level at which a write reads the replicas' clocks. Its version is later than every
  /// version on those replicas.
  @inline(__always)
  static func clockLevel(_ request: APRequest, _ node: borrowing APSharedState) -> Consistency {
    if let seen = request.terms.clock, seen > node.clock.time { return .all }
    return request.level == .all && APEngineFault.allWithQuorumClocks.isPlanted
      ? .quorum : request.level
  }

  /// Returns the version for the write, or `nil` if the clock cannot provide it yet.
  static func version(
    for request: APRequest, now: Now, _ set: QuorumSet, _ node: inout APSharedState
  ) -> Version? {
    if case .preassigned(let version) = request.versioning {
      return node.clock.observe(version.time, physical: now.wallMilliseconds) ? version : nil
    }
    return node.clock.assignTimestamp(physical: now.wallMilliseconds).map {
      Version(time: $0, replica: set.own)
    }
  }

  /// Returns the full replicas that a put does not need to meet its level. They get hints instead
  /// of the update. An update does not carry its level, so they could not decline it themselves.
  static func skippedReplicas(
    at level: Consistency, _ set: QuorumSet, _ node: inout APSharedState, _ host: NodeStatus
  ) -> [ReplicaID] {
    let full = set.others.filter(host.isFull)
    let isMet = set.isMet(level) {
      !full.contains($0) && ($0 == set.own || isAvailable($0, host.peers, node))
    }
    return isMet ? full : []
  }

  /// Whether another replica can be sent an update now.
  @inline(__always)
  static func isAvailable(
    _ replica: ReplicaID, _ peers: borrowing PeerTable, _ node: borrowing APSharedState
  ) -> Bool {
    peers.connection(to: replica.node) != nil && !node.isBusy(replica.node)
  }

  // MARK: Request validation

  /// Advances the clock to the latest timestamp that the client has seen, so that the client's
  /// writes are ordered after it. Returns an error if the request cannot be served.
  ///
  /// A timestamp that is too far ahead is not adopted, because it may be forged. A read does not
  /// need it. A write instead reads the clocks of all replicas, which are at least as late as every
  /// version of the key that the client can have seen.
  static func observeClientClock(
    of request: APRequest, now: Now, _ set: QuorumSet, _ node: inout APSharedState,
    _ host: NodeStatus
  ) -> Failure? {
    guard let seen = request.terms.clock, !node.clock.observe(client: seen, now: now) else {
      return nil
    }
    if node.clock.mayRunAhead {
      guard case .write = request.body else { return nil }
      if set.isReachable(.all, host.peers) { return nil }
    }
    return clockAhead(seen, node, host)
  }

  private static func clockAhead(
    _ seen: HybridTime, _ node: borrowing APSharedState, _ host: NodeStatus
  ) -> Failure {
    APRefusals.clockAhead(host.node, by: seen.milliseconds - node.versionTime.milliseconds)
  }

  /// Returns an error if the write adds a sibling and either the value is too large or the node has
  /// no capacity to count the existing siblings.
  static func refusal(
    ofSibling value: Bytes?, _ request: APRequest, _ set: QuorumSet,
    _ node: borrowing APSharedState, _ host: NodeStatus
  ) -> Failure? {
    guard WriteOperation.addsSibling(request, value) else { return nil }
    let bytes = value?.count ?? 0
    let limit = APLimits.siblingBytes(ofReplicas: set.count)
    guard bytes <= limit else { return APRefusals.siblingTooLong(bytes, limit, set.count) }
    return node.hasRoomForReads ? nil : host.overloaded("reads")
  }

  /// Decodes and validates the client's causal context. Returns `nil` if the request has none.
  static func context(
    of request: APRequest, _ name: KeyName, now: Now, _ node: inout APSharedState,
    _ host: NodeStatus
  ) throws(Failure) -> VersionContext? {
    guard let encoded = request.terms.context, !encoded.isEmpty else { return nil }
    guard let decoded = try? VersionContext(decoding: encoded, for: name) else {
      throw APRefusals.badContext
    }
    guard decoded.latest <= node.clock.read(physical: now.wallMilliseconds) else {
      // The context may come from a node whose version time this node has not learned yet.
      guard let seen = request.terms.clock, decoded.latest <= seen else {
        throw APRefusals.badContext
      }
      throw clockAhead(seen, node, host)
    }
    // A write must supersede only the versions that its client has seen.
    guard APEngineFault.contextCoversUnseen.isPlanted else { return decoded }
    return VersionContext(live: decoded.live, seen: decoded.seen, floor: node.clock.time)
  }
}
