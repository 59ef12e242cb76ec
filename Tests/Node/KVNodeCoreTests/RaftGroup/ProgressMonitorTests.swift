import KVBase
import KVRaft
import Testing

@testable import KVCPEngine
@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests when a leader without progress steps down. The tests drive one Raft core of a group of
/// three, and simulate its followers and its disk.
@Suite struct ProgressMonitorTests {
  private struct Leader {
    private(set) var core: RaftCore
    private(set) var now = Instant.zero
    private var outputs = RaftOutputs()
    var watch = ProgressMonitor()
    /// The disk writes in flight.
    private var writes: [(token: PersistToken, since: Instant)] = []

    private static func replica(_ node: UInt32) -> ReplicaID { ReplicaID(node: NodeID(node)) }

    init() throws {
      let voters = (1...3 as ClosedRange<UInt32>).map(Self.replica)
      let outline = LogOutline(
        baseIndex: .zero, baseTerm: .zero, configuration: GroupConfiguration(voters: voters))
      core = RaftCore(
        group: GroupID(1), id: voters[0], settings: RaftSettings(),
        recovery: RaftRecovery(hardState: HardState(), outline: outline, appliedIndex: .zero),
        random: SeededRandom(seed: 1), now: .zero)
      now = core.nextDeadline
      core.tick(now: now, into: &outputs)
      receive(.voteResponse(.init(isPreVote: true, granted: true)), from: 2)
      store()
      receive(.voteResponse(.init(isPreVote: false, granted: true)), from: 2)
      try #require(core.role == .leader)
    }

    private mutating func receive(_ body: RaftMessage.Body, from node: UInt32) {
      core.receive(
        RaftMessage(term: Term(1), body: body), from: Self.replica(node), now: now, into: &outputs)
    }

    private mutating func store() {
      core.flush(now: now, into: &outputs)
      guard let last = outputs.persists.last else { return }
      outputs.removeAll()
      core.persisted(last.token, now: now, into: &outputs)
    }

    /// Proposes an entry, which both followers acknowledge.
    mutating func commit() throws {
      _ = try core.propose(
        .command, payload: "x", wallMilliseconds: 0, now: now, into: &outputs)
      core.flush(now: now, into: &outputs)
      for node in [2, 3] as [UInt32] {
        receive(
          .appendResponse(.init(outcome: .accepted(match: core.lastIndex), round: 0)), from: node)
      }
      try #require(core.commitIndex == core.lastIndex)
    }

    /// Proposes an entry, which only the leader stores.
    mutating func propose() throws {
      _ = try core.propose(
        .command, payload: "x", wallMilliseconds: 0, now: now, into: &outputs)
      store()
    }

    /// Completes the disk writes that were issued at least `delay` ago.
    mutating func store(after delay: TimeAmount) {
      core.flush(now: now, into: &outputs)
      writes += outputs.persists.map { ($0.token, now) }
      outputs.removeAll()
      while let first = writes.first, now - first.since >= delay {
        core.persisted(first.token, now: now, into: &outputs)
        writes.removeFirst()
      }
    }

    /// Commits and stores entries for `time`, during which the leader must not step down.
    mutating func work(for time: TimeAmount) throws {
      let end = now + time
      while now < end {
        try commit()
        store()
        let isToStepDown = self.isToStepDown(hasHealthySuccessor: true)
        #expect(!isToStepDown)
      }
    }

    /// Advances the clock by 100 ms, and returns whether the leader must step down.
    mutating func isToStepDown(hasHealthySuccessor: Bool) -> Bool {
      now = now + .milliseconds(100)
      return watch.causeToStepDown(
        core, applied: min(core.commitIndex, core.stableIndex), hasScanningWrites: false,
        hasHealthySuccessor: hasHealthySuccessor, now: now) != nil
    }

    /// Returns the milliseconds until the leader must step down, or 60,000 if it never must.
    mutating func timeout() -> UInt64 {
      let begin = now
      while now - begin < .seconds(60), !isToStepDown(hasHealthySuccessor: true) {}
      return (now - begin).nanoseconds / 1_000_000
    }
  }

  @Test(arguments: [(false, 2_000), (true, 10_000)] as [(Bool, UInt64)])
  func writesThatReadRangesMayApplyForLonger(hasScanningWrites: Bool, expected: UInt64) throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    let applied = min(leader.core.commitIndex, leader.core.stableIndex)
    try leader.commit()
    leader.store(after: .zero)
    var cause: StepDownCause?
    var waited: UInt64 = 0
    while cause == nil, waited < 60_000 {
      waited += 100
      cause = leader.watch.causeToStepDown(
        leader.core, applied: applied, hasScanningWrites: hasScanningWrites,
        hasHealthySuccessor: true, now: leader.now + .milliseconds(waited))
    }
    #expect(cause == .appliesStalled)
    #expect((expected...expected + 200).contains(waited))
  }

  @Test func aLeaderStaysWithoutAHealthySuccessor() throws {
    var leader = try Leader()
    try leader.commit()
    var timesAsked = 0
    while timesAsked < 200, !leader.isToStepDown(hasHealthySuccessor: false) { timesAsked += 1 }
    #expect(timesAsked == 200)
    // The timeout has passed, so the leader steps down as soon as there is a successor.
    let timeout = leader.timeout()
    #expect(timeout <= 100)
  }

  @Test func theTimeoutDoublesEachTimeAndResetsAfterProgress() throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    try leader.commit()
    var times: [UInt64] = []
    for _ in 0..<6 { times.append(leader.timeout()) }
    #expect(zip(times, [1_000, 2_000, 4_000, 8_000, 10_000, 10_000]).allSatisfy { $0 >= $1 })
    #expect(zip(times, [1_200, 2_200, 4_200, 8_200, 10_200, 10_200]).allSatisfy { $0 <= $1 })
    try leader.work(for: .seconds(5))
    try leader.commit()
    let timeout = leader.timeout()
    #expect(timeout <= 1_200)
  }

  /// Otherwise a cluster of slow nodes would do nothing but elect a new leader every 2 s.
  @Test func theTimeoutForUncommittedEntriesDoublesEachTime() throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    try leader.propose()
    let times = (0..<5).map { _ in leader.timeout() }
    #expect(
      zip(times, [2_000, 4_000, 8_000, 10_000, 10_000]).allSatisfy { $0 >= $1 && $0 <= $1 + 200 },
      "\(times)")
  }

  /// The disk keeps completing writes, but its delay grows by 0.5 s per second, up to `delay`.
  @Test(arguments: [500, 3_000] as [UInt64])
  func aLeaderWhoseDiskIsFarBehindItsFollowersStepsDown(milliseconds delay: UInt64) throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    var steps: UInt64 = 0
    repeat {
      try leader.commit()
      steps += 1
      leader.store(after: .milliseconds(min(delay, 50 * steps)))
    } while steps < 200 && !leader.isToStepDown(hasHealthySuccessor: true)
    #expect(delay < 1_000 ? steps == 200 : steps <= 40, "\(steps) steps of 100 ms")
  }

  /// The disk works through a backlog. Each write waits for seconds, but one completes every 400
  /// ms.
  @Test func aDiskThatIsBusyIsNotStalled() {
    var watch = DiskMonitor(RaftSettings())
    var outputs = NodeOutputs()
    var now = Instant(nanoseconds: 10_000_000_000)
    for number in 1...100 as ClosedRange<UInt64> {
      for _ in 0..<40 {
        now = now + .milliseconds(10)
        let oldest = (number: number, since: now.earlier(by: .seconds(3)))
        guard number > 1 else { continue }
        let change = watch.tick(oldest: oldest, now: now, &outputs)
        #expect(change == nil)
      }
      watch.finished(since: now.earlier(by: .seconds(3)), now: now)
    }
    // The disk counts as stalled only when no write completes.
    let oldest = (number: UInt64(101), since: now)
    let change = watch.tick(oldest: oldest, now: now + .milliseconds(601), &outputs)
    #expect(change == true)
  }
}
