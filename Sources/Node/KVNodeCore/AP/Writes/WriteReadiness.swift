internal import KVBase
internal import KVQuorum
internal import KVWire

/// What a write waits for before it gets its version and is sent: the clocks of a quorum, a time,
/// and replicas that have room for it.
enum WriteReadiness {
  /// One replica alone is a quorum of its own clock.
  static func firstPhase(
    _ request: QuorumRequest, _ set: QuorumSet, _ node: inout QuorumNode
  ) -> WriteOperation.Phase {
    if case .given = request.versioning { return .awaitsTime }
    return request.level == .one || set.count == 1 || !node.asksForClocks
      ? .awaitsTime : .awaitsClocks(round: node.rounds.join())
  }

  /// `nil`: the clock has none yet.
  static func version(
    for request: QuorumRequest, now: Now, _ set: QuorumSet, _ node: inout QuorumNode
  ) -> Version? {
    if case .given(let version) = request.versioning {
      return node.clock.observe(version.time, physical: now.wallMilliseconds) ? version : nil
    }
    return node.clock.give(physical: now.wallMilliseconds).map {
      Version(time: $0, replica: set.own)
    }
  }

  /// Replicas that an update would be sent to now, this one among them.
  static func takers(
    in set: QuorumSet, _ peers: borrowing PeerTable, _ node: borrowing QuorumNode
  ) -> [ReplicaID] {
    var takers = [set.own]
    for replica in set.others where takes(replica, peers, node) { takers.append(replica) }
    return takers
  }

  static func takes(
    _ replica: ReplicaID, _ peers: borrowing PeerTable, _ node: borrowing QuorumNode
  ) -> Bool {
    peers.connection(to: replica.node) != nil && !node.isBusy(replica.node)
  }

  static func isReady(
    _ phase: WriteOperation.Phase, _ set: QuorumSet, _ rounds: borrowing ClockRounds
  ) -> Bool {
    switch phase {
    case .awaitsClocks(let round):
      var answered = [set.own]
      for other in set.others where rounds.hasAnswered(round, other.node) {
        answered.append(other)
      }
      return set.isMet(.quorum, by: answered)
    case .awaitsTime: return true
    case .counting, .sent: return false
    }
  }

  // MARK: What a client asks

  /// Of a write that adds a sibling: it is too long, or the others can't be counted now.
  static func refusal(
    ofSibling value: Bytes?, _ request: QuorumRequest, _ set: QuorumSet,
    _ node: borrowing QuorumNode, _ context: borrowing ShardContext
  ) -> Failure? {
    guard WriteOperation.addsSibling(request, value) else { return nil }
    let bytes = value?.count ?? 0
    let limit = Limits.siblingBytes(ofReplicas: set.count)
    guard bytes <= limit else { return QuorumRefusals.siblingTooLong(bytes, limit, set.count) }
    return node.hasRoomForReads ? nil : context.overloaded("reads")
  }

  /// What the client had seen when it wrote.
  static func context(
    of request: QuorumRequest, _ name: KeyName, now: Now, _ node: inout QuorumNode
  ) throws(Failure) -> VersionContext? {
    guard let encoded = request.terms.context, !encoded.isEmpty else { return nil }
    guard let decoded = try? VersionContext(decoding: encoded, for: name),
      decoded.latest <= node.clock.read(physical: now.wallMilliseconds)
    else { throw QuorumRefusals.badContext }
    return node.claimed(decoded)
  }
}
