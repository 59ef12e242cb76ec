import KVBase
import KVRESP
import Testing

@testable import KVRedisStore

@Suite struct PopTests {
  private func windowAfterDeparture() -> ClosedRange<UInt64> {
    var clock = PopClock()
    clock.clientLeft(at: 5000)
    clock.clientLeft(at: 6000)
    return clock.window(at: 7000, margin: 100)
  }

  @Test func aWindowStartsNoLaterThanTheDeparture() {
    #expect(windowAfterDeparture() == 4900...5100)
  }

  @Test(arguments: [20_000, 900_000] as [UInt64])
  func oneLateCallCorrectsAClock(leaderTime: UInt64) {
    var clock = PopClock()
    let margin = clock.correct(arrival: leaderTime + 200, start: 50_000, end: 50_400)
    #expect(clock.window(at: 50_400, margin: margin).contains(leaderTime + 600))
  }

  @Test func aDelayDoesNotMoveACorrectClock() {
    var clock = PopClock()
    #expect(clock.correct(arrival: 65_000, start: 5000, end: 70_000) == 2100)
    #expect(clock.window(at: 80_000, margin: 100) == 79_900...80_100)
  }

  @Test func theCallsThatMayPop() throws {
    func mayPop(_ lines: String..., isAtomic: Bool = false) throws -> Bool {
      try lines.map(Fixture.parse)[...].mayPop(isAtomic: isAtomic)
    }
    #expect(try mayPop("get k", "lpop q") && mayPop("getdel k") && mayPop("evalsha a 0"))
    #expect(try mayPop("zrange q 0 0", "zrem q a", isAtomic: true))
    #expect(try !mayPop("get k", "del k") && !mayPop("eval_ro a 0"))
    #expect(try !mayPop("lpush q a", "ltrim q 0 9", isAtomic: true))
  }

  /// The lines of `reply` are separated by spaces.
  private func undo(_ line: String, _ reply: String) throws -> String {
    let encoded = Bytes(reply.split(separator: " ").map { $0 + "\r\n" }.joined())
    return UnreceivedPop(try Fixture.parse(line), reply: .encoded(encoded)).undo
      .flatMap(\.arguments).map { $0.text ?? "" }.joined(separator: " ")
  }

  @Test(arguments: [
    ("blpop p q 0", "*2 $1 q $1 a", "LPUSH q a"),
    ("brpop q 0", "*2 $1 q $4 $\r\n,", "RPUSH q $\r\n,"),
    ("blmpop 0 2 p q LEFT count 2", "*2 $1 q *2 $1 a $1 b", "LPUSH q b a"),
    ("blmove p q left right 0", "$1 a", "LREM q -1 a LPUSH p a"),
    ("brpoplpush p q 0", "$1 a", "LREM q 1 a RPUSH p a"),
    ("bzpopmin q 0", "*3 $1 q $1 a $3 1.5", "ZADD q NX 1.5 a"),
    ("bzmpop 0 1 q max count 2", "*2 $1 q *2 *2 $1 a ,inf *2 $1 b ,2", "ZADD q NX 2 b inf a"),
    ("blpop q 0", "*-1", ""), ("blmove p q left left 0", "$-1", ""), ("blpop q 0", "-ERR $1", ""),
    ("xread block 0 streams q 0", "*1 $1 q", ""),
  ])
  func anUnreceivedElementReturnsToItsPlace(line: String, reply: String, commands: String) throws {
    #expect(try undo(line, reply) == commands)
  }

  @Test(.enabled(if: FaultPlanting.isAvailable)) func eachPlantedFaultIsNoticed() throws {
    let window = FaultPlanting.with(fault: DepartureFault.departureIgnored, windowAfterDeparture)
    #expect(window.contains(7000))
    let commands = try FaultPlanting.with(fault: DepartureFault.unreceivedElementDropped) {
      try undo("blpop q 0", "*2 $1 q $1 a")
    }
    #expect(commands.isEmpty)
  }
}
