internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVRaft
internal import KVWire

/// The errors that a group returns when it cannot serve a request.
extension Refusals {
  /// Returns the error for a request to a replica that is not the leader or is giving up
  /// leadership. It names the leader if another node is known to lead, and otherwise gives the
  /// cause.
  ///
  /// A long election alone is not reported as "no quorum", because clients give up early if all
  /// replicas report that. Under load, an election may be slow just because votes queue behind
  /// other log writes.
  static func notLeader(_ raft: borrowing RaftCore, now: Instant, _ status: NodeStatus) -> Failure {
    let group = raft.group
    let name = name(of: group)
    if let leader = raft.leader, leader.node != status.node {
      return Failure(
        .unavailable, .notLeader, notStarted: true,
        "not the leader: node \(leader.node.rawValue) leads \(name)", leader: leader.node)
    }
    if status.isShuttingDown { return shuttingDown(status.node) }
    if raft.isRemoved { return removed(group, status.node) }
    let timeout = status.electionTimeout * 2
    guard raft.timeWithoutQuorum(now: now) >= timeout else {
      return Failure(
        .unavailable, .noLeader, notStarted: true, "\(name) is electing a leader; retry",
        retryAfter: .milliseconds(20))
    }
    let configuration = raft.configuration
    let sets = [configuration.voters] + (configuration.isJoint ? [configuration.outgoing] : [])
    let lacking = sets.first {
      !status.peers.reachesMajority(of: $0, own: status.node, after: now.earlier(by: timeout))
    }
    let reachable = status.peers.describe(
      lacking ?? configuration.voters, own: status.node, now: now)
    guard lacking != nil else {
      return Failure(
        .unavailable, .noLeader, notStarted: true,
        "\(name) has had no leader for \(raft.timeWithoutQuorum(now: now)) (\(reachable)): retry; "
          + "if this persists, check the node logs for slow disks", retryAfter: .milliseconds(50))
    }
    return Failure(
      .unavailable, .noQuorum, notStarted: true,
      "\(FailureCause.lostMajority.phrase) for \(name) (\(reachable)): "
        + "retry when more nodes are up",
      retryAfter: .milliseconds(200), cause: .lostMajority)
  }

  static func overloaded(_ group: GroupID, _ status: NodeStatus) -> Failure {
    status.overloaded("group \(group.rawValue)")
  }

  static func followersAreFull(of group: GroupID) -> Failure {
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "\(name(of: group)) is overloaded: too many replicas have a full apply backlog or a full "
        + "disk; retry later",
      retryAfter: .milliseconds(50))
  }

  /// Returns an error if the command's client ID has a creation timestamp too far in the future.
  /// After a client's session is evicted, unknown clients created no later than that client are
  /// rejected. With a timestamp in the future, that would include every client with a correct
  /// clock.
  ///
  /// An existing session normally passes this check. Some leader admitted the session by its own
  /// clock and stamped the log entry with at least that time. The current leader uses that
  /// timestamp if its own clock is behind. However, after a restart it may not know the timestamp
  /// until it has applied that entry.
  static func createdAhead(_ command: Bytes, in raft: borrowing RaftCore, now: Now) -> Failure? {
    let created = Command.createdMilliseconds(inEncoded: command)
    let present = max(now.wallMilliseconds, raft.logTimeMilliseconds)
    guard created > present, created - present > Limits.creationAheadMilliseconds else {
      return nil
    }
    if CPEngineFault.creationTimeUnchecked.isPlanted { return nil }
    return Failure(
      .failedPrecondition, .createdAhead, notStarted: true,
      "client clock is ahead: the creation time in the client ID is \(created - present) ms ahead "
        + "of the time on node \(raft.id.node.rawValue); correct the clock on the client's machine",
      renewAt: present)
  }

  static func leadershipLost(_ raft: borrowing RaftCore, _ status: NodeStatus) -> Failure {
    let group = raft.group
    let leader = raft.leader?.node
    return Failure(
      .unavailable, .leadershipLost, notStarted: false,
      "node \(status.node.rawValue) lost leadership of \(name(of: group)) before the command was "
        + "committed; the command may still take effect",
      leader: leader == status.node ? nil : leader)
  }

  static func tooOld(age: TimeAmount?, limit: TimeAmount, node: NodeID) -> Failure {
    let reason =
      age.map {
        "the data on node \(node.rawValue) may be \($0) old, but the maximum age is \(limit)"
      } ?? "the data on node \(node.rawValue) has an unknown age, because the node has not heard "
      + "from a leader since it started"
    return Failure(.unavailable, .tooOld, notStarted: true, "replica is too stale: \(reason)")
      .advising(age == nil ? .omitMaximumAge : .raiseMaximumAge)
  }

  static func incomplete(_ raft: borrowing RaftCore) -> Failure {
    let node = raft.id.node.rawValue
    let name = name(of: raft.group)
    let text =
      raft.isQuarantined
      ? "replica is quarantined: the records of \(name) on node \(node) differ from those of the "
        + "majority; use another node until they are rebuilt"
      : "replica is incomplete: node \(node) needs a leader to recover its records of \(name); "
        + "retry once a majority of the replicas is running"
    return Failure(.unavailable, .tooOld, notStarted: true, text)
  }

  static func readLevel(_ level: Consistency) -> Failure {
    wrongMode(level.refusal(in: .cp, isWrite: false))
  }

  static func unconfirmed(_ group: GroupID, _ node: NodeID) -> Failure {
    Failure(
      .deadlineExceeded, .expired, notStarted: true,
      "read timed out: no majority confirmed that node \(node.rawValue) leads \(name(of: group))")
  }

  static func notApplied(
    _ group: GroupID, applied: LogIndex, required: LogIndex, _ node: NodeID
  ) -> Failure {
    Failure(
      .deadlineExceeded, .expired, notStarted: true,
      "read timed out waiting for entry \(required) of \(name(of: group)): node \(node.rawValue) "
        + "has applied only through entry \(applied)")
  }

  static func notExpired(in group: GroupID) -> Failure {
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "\(name(of: group)) cannot expire an overdue record of this read now; retry later",
      retryAfter: .milliseconds(50))
  }

  static func applyingLargeWrite(in group: GroupID) -> Failure {
    Failure(
      .resourceExhausted, .overloaded, notStarted: true,
      "\(name(of: group)) is \(FailureCause.largeWrite.phrase); retry later",
      retryAfter: .milliseconds(20), cause: .largeWrite)
  }

  static var callExpired: Failure {
    Failure(
      .deadlineExceeded, .expired, notStarted: true, "the command timed out in the leader's queue")
  }

  static func beyondLog(
    _ group: GroupID, last: LogIndex, required: LogIndex, _ node: NodeID
  ) -> Failure {
    Failure(
      .outOfRange, .malformed, notStarted: true,
      "entry \(required) of \(name(of: group)) does not exist: the leader's log on "
        + "node \(node.rawValue) ends at entry \(last)"
    ).advising(.startSession)
  }
}
