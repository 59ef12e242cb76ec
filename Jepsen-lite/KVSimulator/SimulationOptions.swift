/// The parameters of one simulation run.
package struct SimulationOptions: Sendable {
  package var seed: UInt64
  package var profile: SimulationProfile
  /// Duration of the client load and the faults, in simulated seconds. All faults are then healed.
  package var seconds: UInt64 = 60
  package var keepsTrace = false
  /// Whether the seed lowers random limits. For tests, which may need a run without refusals.
  var drawsLimits = true
  /// A fault plan that replaces the plan generated from the seed.
  package var plan: FaultPlan?
  /// A nonzero value keeps the fault plan but changes most of the run's other random choices.
  package var variant: UInt64 = 0
  /// Whether the run stops at its first violation instead of continuing to its end.
  package var stopsAtViolation = true
  /// Whether every second start of a bootstrapped node uses a different peer list, partition count
  /// and replication factor. This tests that these settings have no effect after bootstrap.
  package var changesPeersAtRestart = true
  /// If set to N, the node that applies the Nth Raft entry of the run loses power before its core
  /// learns the result. Applied entries are counted from 1, across all nodes.
  package var powerLossAtEntry: UInt64?
  /// Cuts the power of `node` at `time`, after all events scheduled for that time.
  var powerLoss: (node: Int, time: UInt64)?
  /// Name of the planted fault to enable. Requires a build with the `PlantedFaults` trait.
  package var plant: String?

  package init(seed: UInt64, profile: SimulationProfile, seconds: UInt64 = 60) {
    self.seed = seed
    self.profile = profile.varied(by: seed)
    self.seconds = profile.isBadDay ? max(seconds, BadDay.shortestSeconds) : seconds
  }
}
