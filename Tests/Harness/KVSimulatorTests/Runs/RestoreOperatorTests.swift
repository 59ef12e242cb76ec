import TestSupport
import Testing

@testable import KVSimulator

@Suite struct RestoreOperatorTests {
  /// The checks prove nothing unless a restore interrupts watches and a lock holder.
  @Test(
    .fullOnly,
    arguments: [
      "cluster-restored", "cluster-snapshot", "cluster-backup", "cluster-recovered",
      "keyspace-restored", "keyspace-replaced",
    ])
  func aClusterIsRestoredWhileClientsRun(name: String) throws {
    var seed: UInt64 = 1
    var report = try run(name, seed: seed)
    // Whether the restore meets a lock holder depends on the seed.
    while report.violations.isEmpty, report.counts.restoresUnderLock == 0, seed < 10 {
      seed += 1
      report = try run(name, seed: seed)
    }
    #expect(report.violations == [], "seed \(seed)")
    #expect(report.counts.restoresUnderLock > 0)
    #expect(report.counts.transactions[.watchEvent, default: 0] > 0)
    let isFromSnapshots = SimulationProfile.named(name)?.restore == .snapshots
    #expect((report.counts.history[.event] == nil) == isFromSnapshots)
  }

  private func run(_ name: String, seed: UInt64) throws -> SimulationReport {
    let profile = try #require(SimulationProfile.named(name))
    var options = SimulationOptions(seed: seed, profile: profile, seconds: 8)
    options.plan = FaultPlan.none
    options.drawsLimits = false
    return try Simulation(options).run()
  }
}
