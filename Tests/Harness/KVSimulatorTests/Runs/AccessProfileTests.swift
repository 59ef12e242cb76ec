import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVSimulator

@Suite struct AccessProfileTests {
  /// The access check proves nothing unless requests are served, denied and replayed.
  @Test func aCalmClusterServesAndDenies() throws {
    let profile = try #require(SimulationProfile.named("access"))
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 4)
    options.plan = FaultPlan.none
    options.drawsLimits = false
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    let counts = report.counts
    let access = report.counts.access
    #expect(counts.definite * 10 > counts.operations * 8 && counts.sagas["completed"] != nil)
    #expect(min(access.changes, access.denials, access.reusedClientIDs) >= 3)
  }

  /// A grant exists from 1 s to 5 s.
  @Test(
    arguments: [
      (500, true, false), (3000, true, true), (3000, false, false), (5500, false, true),
      (6000, true, true), (6001, true, false),
    ] as [(UInt64, Bool, Bool)])
  func aRevocationMayTakeOneSecond(milliseconds: UInt64, isServed: Bool, isValid: Bool) {
    var checks = AccessChecks(nodes: 1)
    var table = AccessTable()
    table.users = [User(name: "ann")]
    for (time, grants) in [(1000, [Grant(.read, .default)]), (5000, [])] where time < milliseconds {
      table.users[0].grants = grants
      checks.observe(table, on: 0, at: UInt64(time) * 1_000_000)
    }
    let caller = Caller(connection: ConnectionID(1), stream: 1)
    var writer = ByteWriter()
    Request(.read(.get(keyspace: .default, key: "key"))).encode(into: &writer)
    checks.secured(caller.connection, .user("ann"))
    checks.received(
      Frame(type: .request, stream: 1, payload: writer.take()), on: caller.connection,
      at: milliseconds * 1_000_000)
    let receipt = Receipt(
      served: .lease, node: NodeID(1), group: GroupID(1), term: Term(1), index: .zero, replicas: 1)
    let reply: Reply =
      isServed
      ? .read(.record(nil), receipt)
      : .failed(Failure(.permissionDenied, .none, notStarted: true, "denied"))
    #expect((checks.problem(with: reply, to: caller, from: 0) == nil) == isValid)
  }
}
