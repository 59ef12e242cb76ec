import TestSupport
import Testing

@testable import KVSimulator

@Suite struct BackupOperatorTests {
  /// The backup check proves nothing unless cuts are accepted.
  @Test(.fullOnly, arguments: ["backup", "ap-backup"])
  func aCalmClusterAcceptsCuts(name: String) throws {
    let profile = try #require(SimulationProfile.named(name))
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 4)
    options.plan = FaultPlan.none
    options.drawsLimits = false
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    #expect(report.counts.acceptedCuts >= 3)
  }
}
