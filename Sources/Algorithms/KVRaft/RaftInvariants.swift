internal import KVBase

/// Invariant checks for one replica.
extension RaftCore {
  /// Crashes because another replica violated the Raft protocol. If a fault is planted, returns
  /// false instead, so that the fault is left for the checks to find.
  func protocolViolation(_ message: String) -> Bool {
    if FaultPlanting.isAnyPlanted { return false }
    preconditionFailure(describe(message))
  }

  private func describe(_ message: String) -> String {
    "group \(group), replica \(id), term \(persistent.term): \(message)"
  }

  /// Checks the invariants of each component and the invariants between components.
  func checkComponents() {
    let last = persistent.log.lastIndex
    check(persistent.brokenInvariant)
    check(
      volatile.brokenInvariant(
        base: persistent.log.baseIndex, stable: persistent.stableIndex, last: last))
    check(rounds.brokenInvariant)
    check(leadership.brokenInvariant)
    check(replication.brokenInvariant(lastIndex: last, round: rounds.current))
    guard roleState.isLeader else {
      require(
        replication.peers.isEmpty,
        "only a leader may track peer progress, but the role is \(roleState)")
      require(
        !leadership.isTransferring,
        "only a leader may transfer leadership, but the role is \(roleState)")
      return
    }
    require(persistent.hardState.vote == id, "leader did not vote for itself")
    require(
      persistent.log.lastTerm == persistent.term,
      "the leader's last entry is from term \(persistent.log.lastTerm), not from its own term")
    let members = persistent.configuration.members.filter { $0 != id }
    require(
      replication.peers.map(\.replica) == members,
      "the leader tracks the peers \(replication.peers.map(\.replica)), but the other members of "
        + "the configuration are \(members)")
  }

  private func check(_ broken: String?) {
    if let broken { require(false, broken) }
  }

  private func require(_ condition: Bool, _ message: @autoclosure () -> String) {
    precondition(condition, describe(message()))
  }
}
