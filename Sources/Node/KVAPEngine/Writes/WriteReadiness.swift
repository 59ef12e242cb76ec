internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// The conditions that a write must meet before it gets its version and is sent: clock readings
/// from enough replicas, an available timestamp, and replicas with spare capacity.
enum WriteReadiness {
  /// Returns the error for a client's put whose level would depend on a full disk, if it would.
  static func lackOfSpace(
    at level: Consistency, of partition: PartitionID, in set: QuorumSet, given status: NodeStatus
  ) -> Failure? {
    let group = GroupID(partition: partition)
    let failure = status.lackOfSpace(in: group, set.replicas, needed: set.needed(level))
    guard status.disk.isFull, failure?.reason != .malformed else { return failure }
    return Refusals.diskFull(on: [status.node], in: group, retry: .elsewhere)
  }

  /// Returns a write's first phase after any sibling count. It needs no clock query at clock level
  /// `one`, with a given version, or if this replica is the only one.
  static func firstPhase(
    of request: APRequest, in set: QuorumSet, using shared: inout APSharedState
  ) -> WriteOperation.Phase {
    if request.versioning.given != nil { return .awaitsTime }
    return clockLevel(of: request, using: shared) == .one || set.count == 1
      || APEngineFault.writeWithoutClocks.isPlanted
      ? .awaitsTime : .awaitsClocks(round: shared.clockRounds.requestRound())
  }

  /// Returns the level at which a write reads the replicas' clocks. Its version is later than every
  /// version on those replicas.
  @inline(__always)
  static func clockLevel(
    of request: APRequest, using shared: borrowing APSharedState
  ) -> Consistency {
    if let seen = request.terms.clock, seen > shared.clocks.hybrid.time { return .all }
    return request.level == .all && APEngineFault.allWithQuorumClocks.isPlanted
      ? .quorum : request.level
  }

  /// Returns the version for the write, or `nil` if the clock cannot provide it yet.
  static func version(
    for request: APRequest, in set: QuorumSet, using shared: inout APSharedState
  ) -> Version? {
    if let version = request.versioning.given {
      return shared.clocks.observe(version.time) ? version : nil
    }
    return shared.clocks.assignTimestamp().map {
      Version(time: $0, replica: set.own)
    }
  }

  /// Returns the full or congested replicas, if a put does not need them to meet its level. They
  /// get hints instead of the update. An update does not carry its level, so they could not decline
  /// it themselves. A full disk takes precedence.
  static func skippedReplicas(
    at level: Consistency, in set: QuorumSet, using shared: inout APSharedState,
    given status: NodeStatus
  ) -> [ReplicaID] {
    let full: [ReplicaID] = set.others.filter(status.isFull)
    // If the write needs another replica, a congested one may still be the first to respond.
    let tolerated: TimeAmount =
      set.needed(level) > 1 ? WriteOperation.acknowledgementTimeout : .zero
    let slow: [ReplicaID] = set.others.filter {
      status.peers.network.wait(for: $0.node) > tolerated
    }
    let sick: [ReplicaID] = set.others.filter { status.peers.sick.contains($0.node) }
    for (skipped, doubtful) in [(full + slow, sick), (full, [])] {
      let isMet = set.isMet(level) {
        !skipped.contains($0) && !doubtful.contains($0)
          && ($0 == set.own || isAvailable($0, among: status.peers, using: shared))
      }
      if isMet { return skipped }
    }
    return []
  }

  /// Whether another replica can be sent an update now.
  @inline(__always)
  static func isAvailable(
    _ replica: ReplicaID, among peers: borrowing PeerTable, using shared: borrowing APSharedState
  ) -> Bool {
    peers.connection(to: replica.node) != nil && !shared.inFlight.isBusy(replica.node)
  }

  // MARK: Request validation

  /// Advances the clock to the latest timestamp that the client has seen, so that the client's
  /// writes are ordered after it. Returns an error if the request cannot be served.
  ///
  /// A timestamp that is too far ahead is not adopted, because it may be forged. A read does not
  /// need it. A write instead reads the clocks of all replicas, which are at least as late as every
  /// version of the key that the client can have seen.
  static func observeClientClock(
    of request: APRequest, in set: QuorumSet, using shared: inout APSharedState,
    given status: NodeStatus
  ) -> Failure? {
    guard let seen = request.terms.clock, !shared.clocks.observe(client: seen) else {
      return nil
    }
    guard case .write = request.body, !set.isReachable(.all, status.peers) else { return nil }
    return clockAhead(seen, using: shared, given: status)
  }

  static func clockAhead(
    _ seen: HybridTime, using shared: borrowing APSharedState, given status: NodeStatus
  ) -> Failure {
    APRefusals.clockAhead(
      status.node, by: seen.milliseconds - shared.clocks.versionTime.milliseconds)
  }

  /// Returns an error if a new sibling is too large, or if the node has no capacity to read the
  /// record that the write needs.
  static func refusal(
    ofSibling value: Bytes?, by request: APRequest, in set: QuorumSet,
    using shared: borrowing APSharedState, given status: NodeStatus
  ) -> Failure? {
    guard WriteOperation.addsSibling(request, value) || request.isIncrement else { return nil }
    let bytes = value?.count ?? 0
    let limit = MapLimits.siblingBytes(ofReplicas: set.count)
    guard bytes <= limit else { return APRefusals.siblingTooLong(bytes, limit, set.count) }
    return shared.hasRoomForReads ? nil : status.overloaded("reads")
  }

  /// Decodes and validates the client's causal context. Returns `nil` if the request has none.
  static func context(
    of request: APRequest, for name: KeyName, using shared: inout APSharedState,
    given status: NodeStatus
  ) throws(Failure) -> VersionContext? {
    if case .held(let write, _) = request.versioning {
      return VersionContext(live: [], seen: write.record.record.seen, stableTime: write.stableTime)
    }
    guard let encoded = request.terms.context, !encoded.isEmpty else { return nil }
    guard let decoded = try? VersionContext(decoding: encoded, for: name) else {
      throw APRefusals.badContext
    }
    guard decoded.latest <= shared.clocks.read() else {
      // The context may come from a node whose version time this node has not learned yet.
      guard let seen = request.terms.clock, decoded.latest <= seen else {
        throw APRefusals.badContext
      }
      throw clockAhead(seen, using: shared, given: status)
    }
    // A write must supersede only the versions that its client has seen.
    guard APEngineFault.contextCoversUnseen.isPlanted else { return decoded }
    return VersionContext(
      live: decoded.live, seen: decoded.seen, stableTime: shared.clocks.hybrid.time)
  }
}
