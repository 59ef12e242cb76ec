internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Why a leadership has ended, as the node logs it.
enum StepDownCause: String, Sendable {
  case noMajority = "no majority responded within the election timeout"
  case laterTerm = "another replica has a later term"
  case removed = "this replica is no longer a voter"
  case diskStalled = "the disk is stalled"
  case commitsStalled = "the followers respond but store no entries"
  case logBehind = "the log on this node is slower than on the followers"
  case appliesStalled = "committed entries are not being applied"
  case quarantined = "the state of this replica differs from that of the majority"
  case stopping = "transferred, because the node is stopping"
  case overloaded = "transferred, because the state store is overloaded"
  case diskFull = "transferred, because the disk is full"
  case sick = "transferred, because the node has a slow disk, CPU or network, or a broken link"
  case balance = "transferred to the preferred leader"
}

/// Records the step-downs and transfers that this node starts, and infers any other cause.
struct StepDownLog: Sendable {
  private var term = Term.zero
  private var transfer: (cause: StepDownCause, until: Instant)?
  private var decided: StepDownCause?

  mutating func leadershipBegan(in term: Term) {
    self.term = term
    transfer = nil
    decided = nil
  }

  mutating func stepDown(_ cause: StepDownCause, _ replica: inout RaftReplica, now: Instant) {
    decided = cause
    replica.raft.stepDown(now: now, into: &replica.raftOutputs)
  }

  /// Returns whether the transfer has started.
  @discardableResult mutating func transfer(
    to target: ReplicaID, _ cause: StepDownCause, _ replica: inout RaftReplica, now: Instant
  ) -> Bool {
    guard replica.raft.transferLeadership(to: target, now: now, into: &replica.raftOutputs) else {
      return false
    }
    // The target may campaign at the end of the transfer's own timeout.
    transfer = (cause, now + replica.raft.settings.electionTimeout * 2)
    return true
  }

  func event(for raft: borrowing RaftCore, now: Instant) -> NodeEvent {
    var cause = raft.configuration.isVoter(raft.id) ? StepDownCause.noMajority : .removed
    if raft.term > term {
      cause = transfer.flatMap { now < $0.until ? $0.cause : nil } ?? .laterTerm
    }
    return event(decided ?? cause, in: raft.group)
  }

  func event(_ cause: StepDownCause, in group: GroupID) -> NodeEvent {
    .note(.info, "stepped down in \(Refusals.name(of: group)), term \(term): \(cause.rawValue)")
  }
}
