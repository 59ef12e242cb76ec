import KVBase
import KVNodeContract
import KVRocks
import KVWire
import Testing

@testable import KVServer

@Suite struct CompactionScheduleTests {
  private var schedule = CompactionSchedule()
  private var usage = DiskUsage()
  private var now = Instant.zero + .seconds(1)

  init() {
    usage.stateBytes = 2 << 30
    usage.freeBytes = 9 << 30
  }

  /// Runs the next job, which takes one second, and returns its scope if it is a pass.
  private mutating func run(
    requested: UInt64? = nil, load: UInt16, isChangingMembers: Bool = false, problem: String? = nil
  ) -> RocksCompactor.Scope? {
    let job = schedule.next(
      requested: requested, usage, load: load, isChangingMembers: isChangingMembers,
      reserveBytes: 1 << 30, now: now)
    now = now + .seconds(1)
    guard let job else { return nil }
    #expect(
      schedule.next(requested: 1, usage, load: load, isChangingMembers: false, now: now) == nil)
    schedule.ended(CompactionSchedule.Result(job: job, problem: problem), now: now)
    guard case .pass(let scope) = job else { return nil }
    return scope
  }

  @Test(arguments: [false, true])
  mutating func replicasThatLeftAreCompactedWhenTheNodeIsIdleOrItsDiskIsShort(isShort: Bool) {
    // A busy node compacts them only in its share of time for deleted rows.
    #expect(run(load: 300)?.replicas == true)
    #expect(run(load: 300)?.replicas == false)
    #expect(run(load: 20, isChangingMembers: true)?.replicas == false)
    if isShort { usage.freeBytes = 1 << 30 }
    #expect(run(load: isShort ? 300 : 20)?.replicas == true)
  }

  @Test mutating func aBusyNodeSpendsATenthOfItsTimeOnDeletedRows() {
    let scopes = (0..<30).compactMap { _ in run(load: 900) }
    #expect(scopes.count == 30 && scopes.count(where: \.rows) == 3)
    #expect(scopes.allSatisfy { !$0.compresses })
  }

  @Test mutating func aBusyNodeThatIsShortOfSpaceStillPauses() {
    usage.freeBytes = 1 << 30
    #expect((0..<20).compactMap { _ in run(load: 900) }.count(where: \.rows) == 5)
  }

  @Test mutating func reclaimingIsUrgentNearTheReserve() {
    #expect(run(load: 900)?.isUrgent == false)
    usage.freeBytes = 3 << 29
    #expect(run(load: 900)?.isUrgent == true)
  }

  @Test mutating func readsCauseNoMergeNearTheReserve() {
    usage.stateBytes = 1 << 28
    #expect(run(load: 900)?.merges == true)
    usage.freeBytes = 3 << 29
    #expect(run(load: 900)?.merges == false)
  }

  @Test(arguments: [(9, 8), (0, 1)] as [(Int, UInt64)])
  mutating func onlyANodeWithRoomWaitsForTheEndOfDeletions(stateGiB: Int, freeGiB: UInt64) {
    #expect(run(load: 900)?.waitsForDeletions == true)
    usage.stateBytes = stateGiB << 30
    usage.freeBytes = freeGiB << 30
    #expect(run(load: 900)?.waitsForDeletions == false)
  }

  @Test mutating func onlyANodeThatStaysIdleCompresses() {
    let compresses = (0..<12).map { _ in run(load: 20)?.compresses }
    #expect(compresses.first == false && compresses.last == true)
    #expect(run(load: 300)?.compresses == false)
  }

  @Test mutating func aFailureIsReportedUntilARetrySucceeds() {
    #expect(run(load: 20, problem: "no space") != nil)
    for _ in 0..<6 { #expect(run(load: 20) == nil && schedule.status.problem == "no space") }
    let retry = run(load: 900)
    #expect(retry?.rows == true && retry?.waitsForDeletions == false)
    #expect(schedule.status.problem == nil)
  }

  @Test mutating func aRequestRunsOnceAndOnlyRecentReportsAreKept() {
    #expect(run(requested: 7, load: 900, problem: "no space") == nil)
    #expect(schedule.status.ended == [CompactionReport(id: 7, hasEnded: true, problem: "no space")])
    now = now + .seconds(6)
    #expect(run(requested: 7, load: 900) != nil)
    for id in 100..<200 as Range<UInt64> { _ = run(requested: id, load: 900) }
    #expect(schedule.status.ended.map(\.id) == Array(184..<200))
  }
}
