import KVBase
import KVRaft
import Testing

@testable import KVCPEngine
@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore

/// A leader whose disk stores nothing while its followers commit: a core of three replicas, in
/// which the test plays the others and the disk.
@Suite struct ProgressWatchTests {
  private struct Leader {
    private(set) var core: RaftCore
    private(set) var now = Instant.zero
    private var outputs = RaftOutputs()
    private var watch = ProgressMonitor()
    /// What its disk is still to store.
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

    /// Proposes, and the followers store it.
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

    /// Proposes; the followers answer, and do not store it.
    mutating func propose() throws {
      _ = try core.propose(
        .command, payload: "x", wallMilliseconds: 0, now: now, into: &outputs)
      store()
    }

    /// Its disk is done with what it was given so long ago.
    mutating func store(after delay: TimeAmount) {
      core.flush(now: now, into: &outputs)
      writes += outputs.persists.map { ($0.token, now) }
      outputs.removeAll()
      while let first = writes.first, now - first.since >= delay {
        core.persisted(first.token, now: now, into: &outputs)
        writes.removeFirst()
      }
    }

    /// For so long its disk does its work.
    mutating func work(for time: TimeAmount) throws {
      let end = now + time
      while now < end {
        try commit()
        store()
        let isToStepDown = self.isToStepDown(hasHealthySuccessor: true)
        #expect(!isToStepDown)
      }
    }

    /// After 100 ms more.
    mutating func isToStepDown(hasHealthySuccessor: Bool) -> Bool {
      now = now + .milliseconds(100)
      return watch.causeToStepDown(
        core, applied: min(core.commitIndex, core.stableIndex),
        hasHealthySuccessor: hasHealthySuccessor, now: now) != nil
    }

    /// Until it is to step down, in milliseconds; 60 s: it is not.
    mutating func patience() -> UInt64 {
      let begin = now
      while now - begin < .seconds(60), !isToStepDown(hasHealthySuccessor: true) {}
      return (now - begin).nanoseconds / 1_000_000
    }
  }

  @Test func itStaysWhereNobodyCouldDoBetter() throws {
    var leader = try Leader()
    try leader.commit()
    var timesAsked = 0
    while timesAsked < 200, !leader.isToStepDown(hasHealthySuccessor: false) { timesAsked += 1 }
    #expect(timesAsked == 200)
    // It has waited for long enough when there is somebody.
    let patience = leader.patience()
    #expect(patience <= 100)
  }

  @Test func itWaitsTwiceAsLongEachTimeAndLessAgainAfterGoodWork() throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    try leader.commit()
    var times: [UInt64] = []
    for _ in 0..<6 { times.append(leader.patience()) }
    #expect(zip(times, [1_000, 2_000, 4_000, 8_000, 10_000, 10_000]).allSatisfy { $0 >= $1 })
    #expect(zip(times, [1_200, 2_200, 4_200, 8_200, 10_200, 10_200]).allSatisfy { $0 <= $1 })
    try leader.work(for: .seconds(5))
    try leader.commit()
    let patience = leader.patience()
    #expect(patience <= 1_200)
  }

  /// Where everybody is that slow, a new term every 2 s would be all that is done.
  @Test func itWaitsLongerEachTimeForWhatItsFollowersDoNotStore() throws {
    var leader = try Leader()
    try leader.work(for: .seconds(1))
    try leader.propose()
    let times = (0..<5).map { _ in leader.patience() }
    #expect(
      zip(times, [2_000, 4_000, 8_000, 10_000, 10_000]).allSatisfy { $0 >= $1 && $0 <= $1 + 200 },
      "\(times)")
  }

  /// Its disk moves all the time, and falls behind by half a second in each, up to this much.
  @Test(arguments: [500, 3_000] as [UInt64])
  func aLeaderIsReplacedWhoseDiskIsFarBehindItsFollowers(milliseconds delay: UInt64) throws {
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

  /// A backlog is written in steps: each write waits for seconds, and one is done every 400 ms.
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
    // Until none is done.
    let oldest = (number: UInt64(101), since: now)
    let change = watch.tick(oldest: oldest, now: now + .milliseconds(601), &outputs)
    #expect(change == true)
  }
}
