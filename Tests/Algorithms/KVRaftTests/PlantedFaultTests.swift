import KVBase
import Testing

@testable import KVRaft

/// Scenarios in which a planted fault breaks a guarantee. Each passes without the fault. With the
/// fault, the checks in `Cluster+Checks.swift` report the violation.
@Suite struct PlantedFaultTests {
  /// r1 and r2 cannot reach each other. r3 is asked to vote for both, and crashes in between.
  private func crashBetweenTwoVotes() -> Cluster {
    let cluster = Cluster(GroupConfiguration(1...3))
    cluster.startAll()
    cluster.block(1, 2)
    cluster.block(2, 1)
    cluster.hosts[2].isDiskStalled = true
    cluster.hosts[0].core?.campaignSoon(now: cluster.now)
    cluster.input(0) { _, _ in }
    cluster.run(milliseconds: 50)
    cluster.crash(2, keepingWrites: 0)
    cluster.isolate(1)
    cluster.start(2)
    cluster.hosts[1].core?.campaignSoon(now: cluster.now)
    cluster.input(1) { _, _ in }
    cluster.run(milliseconds: 100)
    return cluster
  }

  /// The leader's disk stalls while it and one follower hold an entry. Then the leader crashes, and
  /// the follower is cut off.
  private func leaderLosesWhatItCounted() -> Cluster {
    let cluster = Cluster(GroupConfiguration(1...3))
    cluster.startAll()
    cluster.hosts[0].core?.campaignSoon(now: cluster.now)
    cluster.input(0) { _, _ in }
    _ = cluster.converges(within: 1000)
    cluster.isolate(3)
    cluster.hosts[0].isDiskStalled = true
    cluster.propose(0, "counted")
    cluster.run(milliseconds: 100)
    cluster.crash(0, keepingWrites: 0)
    cluster.heal()
    cluster.isolate(2)
    cluster.start(0)
    cluster.run(milliseconds: 2000)
    return cluster
  }

  /// Figure 8: an entry of term 2 is on a majority, and a leader with one of term 3 replaces it.
  private func figure8() -> Cluster {
    var options = Cluster.Options()
    options.settings.appendBytes = 1
    let cluster = Cluster(GroupConfiguration(1...5), options: options)
    let logs: [[UInt64]] = [[1, 2], [1, 2], [1], [1], [1, 3]]
    for (host, terms) in logs.enumerated() {
      cluster.hosts[host].durable.entries = entries(terms)
      cluster.hosts[host].durable.hardState = HardState(term: Term(3))
    }
    cluster.isolate(5)
    cluster.startAll()
    cluster.run(milliseconds: 120)
    cluster.hosts[0].core?.campaignSoon(now: cluster.now)
    cluster.input(0) { _, _ in }
    let reached = cluster.run(within: 500) {
      cluster.hosts[0].core?.progress.contains { $0.replica == r(3) && $0.match == LogIndex(2) }
        ?? false
    }
    #expect(reached)
    cluster.crash(0)
    cluster.crash(2)
    cluster.crash(1)
    cluster.run(milliseconds: 10)
    cluster.heal()
    cluster.start(2)
    _ = cluster.run(within: 3000) { cluster.hosts[4].core?.role == .leader }
    cluster.run(milliseconds: 500)
    return cluster
  }

  /// A leader is cut off. The others learn that it is unreachable, and elect a new leader before it
  /// notices. With `wasPaused`, the leader attributes that time to a pause.
  private func readAfterTheLease(wasPaused: Bool) -> Cluster {
    let cluster = Cluster(GroupConfiguration(1...3))
    cluster.startAll()
    cluster.hosts[0].core?.campaignSoon(now: cluster.now)
    cluster.input(0) { _, _ in }
    _ = cluster.converges(within: 1000)
    cluster.isolate(1)
    let isolatedAt = cluster.now
    for host in [1, 2] {
      cluster.input(host) { core, _ in core.nodeUnreachable(NodeID(1), now: cluster.now) }
    }
    let elected = cluster.run(within: 290) {
      [1, 2].contains { cluster.hosts[$0].core?.hasCommittedInOwnTerm ?? false }
    }
    #expect(elected)
    #expect(cluster.hosts[0].core?.role == .leader)
    let pause = LocalPause(length: cluster.now - isolatedAt, end: cluster.now)
    if wasPaused { cluster.hosts[0].core?.exclude(pause) }
    cluster.askToRead(0)
    return cluster
  }

  @Test func everyScenarioPassesWithoutAFault() {
    for cluster in [
      crashBetweenTwoVotes(), leaderLosesWhatItCounted(), figure8(),
      readAfterTheLease(wasPaused: false), readAfterTheLease(wasPaused: true),
    ] {
      #expect(cluster.findings == [])
    }
  }

  @Test(.enabled(if: FaultPlanting.isAvailable))
  func voteBeforePersistIsFound() {
    let found = FaultPlanting.with(fault: RaftFault.voteBeforePersist, crashBetweenTwoVotes)
    #expect(found.findings.first == "election safety: r1 and r2 lead term 1")
  }

  @Test(.enabled(if: FaultPlanting.isAvailable))
  func countLeaderBeforeDurableIsFound() {
    let found = FaultPlanting.with(
      fault: RaftFault.countLeaderBeforeDurable, leaderLosesWhatItCounted)
    #expect(found.findings.first?.hasPrefix("leader completeness") ?? false)
  }

  @Test(.enabled(if: FaultPlanting.isAvailable))
  func commitOldTermByCountingIsFound() {
    let found = FaultPlanting.with(fault: RaftFault.commitOldTermByCounting, figure8)
    #expect(found.findings.first?.hasPrefix("leader completeness") ?? false)
  }

  @Test(
    .enabled(if: FaultPlanting.isAvailable),
    arguments: [RaftFault.leaseReadAfterLease, .pauseExtendsLease])
  func aReadAfterTheLeaseIsFound(fault: RaftFault) {
    let found = FaultPlanting.with(fault: fault) {
      readAfterTheLease(wasPaused: fault == .pauseExtendsLease)
    }
    #expect(found.findings.first?.hasPrefix("stale lease read") ?? false)
  }
}
