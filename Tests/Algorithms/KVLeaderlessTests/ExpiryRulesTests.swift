import KVBase
import KVLeaderless
import Testing

@Suite struct ExpiryRulesTests {
  private func now(_ elapsed: UInt64, wall: UInt64) -> Now {
    Now(instant: Instant.zero + .milliseconds(elapsed), wallMilliseconds: wall)
  }

  private func point(_ stable: UInt64, _ wallTime: UInt64) -> PurgePoints {
    PurgePoints(stable: HybridTime(stable), wallTime: HybridTime(wallTime))
  }

  private func value(written: UInt64, expiry: UInt64) -> VersionedValue {
    let version = Version(time: HybridTime(written), replica: ReplicaID(rawValue: 1))
    return VersionedValue(version, "v", expiry: HybridTime(expiry))
  }

  @Test func stepsAreMeasuredAgainstTheMonotonicClock() {
    var steps = WallClockSteps()
    steps.observe(now(0, wall: 50_000))
    steps.observe(now(9000, wall: 59_400))
    #expect(steps.last == nil)
    steps.observe(now(9100, wall: 54_500))
    #expect(steps.last?.milliseconds == -5000 && steps.last?.at == now(9100, wall: 0).instant)
  }

  @Test func theExpiryClockIgnoresSmallStepsBackAndFollowsLargeOnes() {
    var clock = ExpiryClock(hold: .zero, hasOlderData: false)
    clock.observe(HybridTime(milliseconds: 90_000), now: now(0, wall: 50_000))
    clock.observe(HybridTime(milliseconds: 50_200), now: now(0, wall: 50_000))
    #expect(clock.read(now(1, wall: 49_900)).milliseconds == 50_200)
    #expect(clock.read(now(2, wall: 10_000)).milliseconds == 10_000)
  }

  @Test func aPointFromAWrongClockCoversNoLaterWrite() throws {
    let points = point(10, 1000).union(point(20, 30))
    #expect(points.covers(value(written: 10, expiry: 1000)))
    #expect(points.covers(value(written: 11, expiry: 30)))
    #expect(!points.covers(value(written: 11, expiry: 31)))
    #expect(!points.covers(value(written: 1, expiry: 0)))
    #expect(points.union(point(21, 1000)) == point(21, 1000))
    var writer = ByteWriter()
    points.encode(into: &writer)
    var reader = ByteReader(writer.take())
    #expect(try PurgePoints(from: &reader) == points)
  }

  @Test(arguments: [5, 40] as [UInt64])
  func theOrderOfPointsDoesNotMatter(count: UInt64) {
    let all = (1...count).map { point($0, 100 - $0) } + [point(2, 3)]
    let forward = all.reduce(PurgePoints()) { $0.union($1) }
    #expect(forward == all.reversed().reduce(PurgePoints()) { $0.union($1) })
    #expect(all.allSatisfy { forward.union($0) == forward })
  }
}
