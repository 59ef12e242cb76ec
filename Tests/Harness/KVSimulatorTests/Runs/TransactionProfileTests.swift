import KVBase
import KVCommand
import TestSupport
import Testing

@testable import KVCoordination
@testable import KVSimulator

@Suite struct TransactionProfileTests {
  /// The checks prove nothing unless the workload exercises the features.
  @Test func aCalmClusterExercisesEveryFeature() throws {
    let profile = try #require(SimulationProfile.named("transactions"))
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 3)
    options.plan = FaultPlan.none
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    #expect(
      TransactionFeature.allCases.filter { report.counts.transactions[$0, default: 0] == 0 } == [])
  }

  @Test(.fullOnly) func redisCallsMeetTransactionsAcrossPartitions() throws {
    let profile = try #require(SimulationProfile.named("two-phase-redis"))
    let report = try Simulation(SimulationOptions(seed: 1, profile: profile, seconds: 16)).run()
    #expect(report.violations == [])
    #expect(report.counts.redis[.reply, default: 0] > 0)
    #expect(report.counts.twoPhase[.commit, default: 0] > 0)
  }

  @Test(.fullOnly) func aNodeCrashesAfterEachKindOfTwoPhaseEntry() throws {
    let profile = try #require(SimulationProfile.named("two-phase"))
    var missing = TwoPhaseFeature.allCases
    for seed: UInt64 in 1...10 where !missing.isEmpty {
      let report = try Simulation(SimulationOptions(seed: seed, profile: profile, seconds: 16))
        .run()
      #expect(report.violations == [], "seed \(seed)")
      missing.removeAll { report.counts.twoPhase[$0, default: 0] > 0 }
    }
    #expect(missing == [])
  }

  @Test(.fullOnly) func noPlainReadFailsWithoutAFault() throws {
    let profile = try #require(SimulationProfile.named("whole-reads-calm"))
    let report = try Simulation(SimulationOptions(seed: 1, profile: profile, seconds: 3)).run()
    #expect(report.violations == [])
    #expect(profile.plainReadFeatures.filter { report.counts.twoPhase[$0, default: 0] == 0 } == [])
  }

  /// The watch lists `b` at entry 1. Entry 2 puts `a` and `b` before the listing ends, so the
  /// checker cannot tell whether `a` is due.
  @Test(arguments: [("a", true), ("c", false)])
  func aWatchMayDeliverAnOptionalChangeInKeyOrder(other: String, isValid: Bool) {
    var ledger = PartitionLedger()
    for (number, keys) in [(1, ["b"]), (2, [other, "b"].sorted())] as [(UInt64, [String])] {
      let index = LogIndex(number)
      var writer = ByteWriter()
      let puts = Transaction(then: keys.map { .mutate(Bytes($0), .put(value: ""), .standard) })
      Command(session: .none, body: .transaction(puts)).encode(into: &writer)
      let entry = LogEntry(
        index: index, term: Term(1), kind: .command, logTimeMilliseconds: 0, payload: writer.take())
      let changes = keys.map {
        Change(.put, index: index, version: index, keyspace: .default, key: Bytes($0), value: "")
      }
      _ = ledger.append(entry, .done, changes, elapsed: 0)
    }
    let ledgers = [PartitionLedger(), ledger]
    var checks = WatchChecks(
      .default, KeyRange(from: "a", to: "z"), hasListing: true, minimumIndexes: [0, 0])
    let first = LogIndex(1)
    let second = LogIndex(2)
    let listed = WatchItem(kind: .existing, index: first, version: first, key: "b")
    #expect(checks.problem(with: listed, ledgers) == nil)
    checks.establish(ledgers)
    let event = WatchItem(kind: .put, index: second, version: second, key: Bytes(other))
    #expect((checks.problem(with: event, ledgers) == nil) == isValid)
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
