import TestSupport
import Testing

@testable import KVSimulator

@Suite struct OperatorProcessTests {
  /// The steps of each command, by a profile that runs it. A restore also completes an interrupted
  /// abort, and uses `lockUsed` and `clear` after one.
  private static let steps = [
    "ap-backup": ["backup": ["prepare", "renew", "hold", "open", "release", "read", "close"]],
    "cluster-backup": [
      "restore": [
        "start", "lock", "lockUsed", "install", "clear", "rows", "resume", "activate", "finish",
      ],
      "abort": ["abort", "clear", "cancel", "unlock", "finish"],
    ],
    "keyspace-restored": ["keyspace": ["stage", "open", "rows", "seal", "publish"]],
    "keyspace-replaced": [
      "replace": [
        "stageReplacement", "inspect", "open", "rows", "beginSwap", "fence", "seal", "publish",
      ]
    ],
  ]

  @Test(.fullOnly, arguments: steps.keys.sorted())
  func crashesHitEveryStep(name: String) throws {
    let commands = try #require(Self.steps[name])
    var missing = Set(commands.flatMap { command, steps in steps.map { "\(command) \($0)" } })
    for seed in UInt64(1)...40 where !missing.isEmpty {
      let simulation = try simulation(name, seed: seed)
      #expect(simulation.run().violations == [], "seed \(seed)")
      missing.subtract(simulation.world.observer.crashedSteps)
    }
    #expect(missing == [])
  }

  /// The commands use tasks, whose order must depend only on the seed.
  @Test(.fullOnly, arguments: steps.keys.sorted())
  func aSeedRepeatsItsRun(name: String) throws {
    let first = try simulation(name, seed: 1).run()
    #expect(try simulation(name, seed: 1).run().traceHash == first.traceHash)
  }

  private func simulation(_ name: String, seed: UInt64) throws -> Simulation {
    let profile = try #require(SimulationProfile.named(name))
    var options = SimulationOptions(
      seed: seed, profile: profile, seconds: profile.takesBackups ? 4 : 8)
    options.plan = FaultPlan.none
    options.drawsLimits = false
    return try Simulation(options)
  }
}
