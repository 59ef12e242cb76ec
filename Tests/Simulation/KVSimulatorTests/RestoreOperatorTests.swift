import TestSupport
import Testing

@testable import KVSimulator

@Suite struct RestoreOperatorTests {
  /// The checks prove nothing unless a restore interrupts watches and a lock holder.
  @Test(
    .fullOnly,
    arguments: [
      "cluster-restored", "cluster-snapshot", "cluster-backup", "cluster-recovered",
      "keyspace-restored",
    ])
  func aClusterIsRestoredUnderItsClients(name: String) throws {
    let profile = try #require(SimulationProfile.named(name))
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 8)
    options.plan = FaultPlan.none
    options.drawsLimits = false
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    #expect(report.counts.restoresUnderLock > 0)
    #expect(report.counts.transactions[.watchEvent, default: 0] > 0)
    #expect((report.counts.history[.event] == nil) == (profile.restore == .snapshots))
  }
}
