import KVBase
import KVNodeContract
import Testing

@testable import KVServer

/// A node that starts `capacity` requests per period, and refuses the rest in proportion.
private struct FloodModel {
  static let capacity = 10_000

  /// The requests of each connection per period.
  var rates: [Int]
  var control = FloodControl()
  var paused: Set<Int> = []
  var everPaused: Set<Int> = []
  var periodsServed: [Int: Int] = [:]
  var now = Instant.zero

  /// Returns the mean numbers of started and of refused requests per period.
  @discardableResult mutating func run(periods: Int) -> (started: Int, refused: Int) {
    var totals = (started: 0, refused: 0)
    for _ in 0..<periods {
      let active = rates.indices.filter { !paused.contains($0) }
      let offered = active.reduce(0) { $0 + rates[$1] }
      let excess = max(0, offered - Self.capacity)
      for at in active {
        let refusals = rates[at] * excess / max(1, offered)
        if refusals > 0 { control.count(refusals: refusals, of: ConnectionID(UInt64(at))) }
        control.count(requests: rates[at], of: ConnectionID(UInt64(at)))
        periodsServed[at, default: 0] += 1
      }
      totals = (totals.started + offered - excess, totals.refused + excess)
      now = now + FloodLimits.period
      let changes = control.tick(hasBacklog: excess > 0, now: now)
      paused.formUnion(changes.paused.map { Int($0.rawValue) })
      everPaused.formUnion(paused)
      paused.subtract(changes.released.map { Int($0.rawValue) })
    }
    return (totals.started / periods, totals.refused / periods)
  }
}

@Suite struct FloodControlTests {
  @Test(arguments: [16, 200], [2, 10])
  func aFloodLeavesFewRefusalsAndEveryConnectionHasTurns(connections: Int, factor: Int) {
    let rate = factor * FloodModel.capacity / connections
    var model = FloodModel(rates: Array(repeating: rate, count: connections) + [20])
    model.run(periods: 20)
    model.periodsServed = [:]
    let (started, refused) = model.run(periods: 200)
    #expect(started * 10 >= FloodModel.capacity * 9 && refused <= FloodModel.capacity)
    #expect(model.periodsServed.count == connections + 1)
    #expect(!model.everPaused.contains(connections))
    model.rates = model.rates.map { _ in 1 }
    model.run(periods: 10)
    #expect(model.paused.isEmpty)
  }

  @Test func aBusyClientThatBacksOffIsNotPaused() {
    var control = FloodControl()
    var paused: [ConnectionID] = []
    for period in 1...20 as ClosedRange<UInt64> {
      for (id, requests, refusals) in [(1, 1000, 100), (2, 50_000, 45_000)] as [(UInt64, Int, Int)]
      {
        control.count(refusals: refusals, of: ConnectionID(id))
        control.count(requests: requests, of: ConnectionID(id))
      }
      paused += control.tick(hasBacklog: true, now: .zero + FloodLimits.period * period).paused
    }
    #expect(paused == [ConnectionID(2)])
  }

  @Test func aShortFloodPausesNothing() {
    var model = FloodModel(rates: Array(repeating: FloodModel.capacity, count: 10))
    model.run(periods: FloodLimits.toleratedPeriods - 1)
    #expect(model.everPaused.isEmpty)
  }

  @Test(arguments: [(2, false), (10, true)])
  func aSingleConnectionIsPausedOnlyIfFewOfItsRequestsStart(factor: Int, isPaused: Bool) {
    var model = FloodModel(rates: [factor * FloodModel.capacity])
    model.run(periods: 20)
    #expect(model.everPaused.isEmpty != isPaused)
  }
}
