import Foundation
import KVBase
import KVCommand
import KVSaga
import TestSupport
import Testing

@testable import KVSimulator

/// Runs the example sagas on a simulated cluster, with one run for each entry that any node
/// applies. The node loses power at that entry. This covers the leader of the coordinator
/// partition, the leaders of the participants, and the followers.
@Suite struct SagaCrashTests {
  private static func plan(_ file: String, _ inputs: [String: String]) throws -> SagaPlan {
    let path = Repository.url(of: "examples/sagas/\(file).json")
    let definition = try SagaDefinition(parsing: Array(Data(contentsOf: path)))
    return try definition.plan(
      inputs: inputs, createdMilliseconds: SimulatedClock.wallStart
    ) { KeyspaceDescriptor(id: .default, name: $0, mode: .cp) }
  }

  private static var setup: SagaPlan {
    let steps = [("account/al", 100), ("account/bo", 0), ("stock/tea", 2)].map { key, value in
      SagaOperation(
        .default, Bytes(key), .add(delta: Int64(value), minimum: 0, maximum: 1000),
        role: .compensatable)
    }
    return SagaPlan(
      createdMilliseconds: SimulatedClock.wallStart, title: "setup", steps: steps)
  }

  private static func run(_ plan: SagaPlan, powerLossAt entry: UInt64?) throws -> SimulationReport {
    var profile = SimulationProfile(name: "calm")
    profile.workload.script = [setup, plan]
    profile.workload.clients = 1
    profile.workload.lanes = 1
    var options = SimulationOptions(seed: 11, profile: profile, seconds: 2)
    options.powerLossAtEntry = entry
    options.drawsLimits = false
    return try Simulation(options).run()
  }

  @Test(
    .fullOnly,
    arguments: [
      (
        "transfer", ["from": "al", "to": "bo", "amount": "30"],
        ["account/al": "70", "account/bo": "30", "stock/tea": "2"]
      ),
      ("transfer", ["from": "al", "to": "bo", "amount": "300"], [:]),
      (
        "order", ["id": "7", "customer": "al", "item": "tea", "price": "30"],
        [
          "account/al": "70", "account/bo": "0", "order/7": "al buys tea; left: 1; paid",
          "stock/tea": "1",
        ]
      ),
      ("order", ["id": "7", "customer": "al", "item": "tea", "price": "300"], [:]),
      (
        "signup", ["user": "al", "email": "a@b"],
        [
          "account/al": "100", "account/bo": "0", "count/users": "1", "email/a@b": "al",
          "stock/tea": "2",
          "user/al": "a@b",
        ]
      ),
    ])
  func examplesCompleteOrAreCompensatedAfterACrashAtAnyEntry(
    _ file: String, _ inputs: [String: String], _ whole: [String: String]
  ) throws {
    let plan = try Self.plan(file, inputs)
    let calm = try Self.run(plan, powerLossAt: nil)
    let undone = ["account/al": "100", "account/bo": "0", "stock/tea": "2"]
    #expect(calm.records == (whole.isEmpty ? undone : whole))
    let entries = calm.counts.entriesApplied
    try #require(entries > 50)
    var wholeEnds = 0
    for entry in 1...entries {
      let report = try Self.run(plan, powerLossAt: entry)
      #expect(report.violations == [], "entry \(entry)")
      let ended = report.counts.sagas["completed", default: 0]
      let isWhole = ended == 2 && report.records == whole
      let isUndone = ended == 1 && report.records == undone
      #expect(isWhole || isUndone, "entry \(entry): \(report.records), \(report.counts.sagas)")
      if isWhole { wholeEnds += 1 }
      // A saga that is compensated in the fault-free run cannot complete in any other run.
      if whole.isEmpty { #expect(isUndone, "entry \(entry)") }
    }
    // A new leader resumes the saga instead of aborting it.
    #expect(whole.isEmpty || wholeEnds * 10 >= Int(entries) * 9, "\(wholeEnds) of \(entries)")
  }
}
