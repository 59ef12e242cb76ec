import KVBase
import KVCommand
import Testing

@testable import KVSimulator

@Suite struct TransactionProfileTests {
  /// The checks prove nothing unless the workload exercises the features.
  @Test func aCalmClusterExercisesEveryFeature() throws {
    let profile = try #require(SimulationProfile.named("transactions"))
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 3)
    options.plan = FaultPlan.none
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    #expect(TransactionFeature.allCases.filter { report.counts.transactions[$0] ?? 0 == 0 } == [])
  }

  /// A record has the deadline 10, and the second entry reports its expiry.
  @Test(arguments: [(9, false), (10, true)] as [(UInt64, Bool)])
  func theLedgerAcceptsAnExpiryOnlyAtItsDeadline(elapsed: UInt64, isValid: Bool) {
    var ledger = PartitionLedger()
    func append(
      _ number: UInt64, _ body: CommandBody, _ result: CommandResult, _ kind: Change.Kind,
      elapsed: UInt64
    ) {
      var writer = ByteWriter()
      Command(session: .none, body: body).encode(into: &writer)
      let index = LogIndex(number)
      let entry = LogEntry(
        index: index, term: Term(1), kind: .command, logTimeMilliseconds: 0, payload: writer.take())
      let change = Change(
        kind, index: index, version: index, keyspace: .default, key: "a/b", value: "")
      _ = ledger.append(entry, result, [change], elapsed: elapsed)
    }
    let put = Transaction(then: [.mutate("a/b", .put(value: ""), .timeToLive(milliseconds: 10))])
    let result = TransactionResult(
      version: LogIndex(1), succeeded: true, elapsedMilliseconds: 0,
      results: [.mutated(.written(version: LogIndex(1)))])
    append(1, .transaction(put), .transaction(result), .put, elapsed: 0)
    append(2, .expireDue, .done, .expire, elapsed: elapsed)
    #expect(ledger.findings.map(\.check) == (isValid ? [] : [.expiry]))
  }
}
