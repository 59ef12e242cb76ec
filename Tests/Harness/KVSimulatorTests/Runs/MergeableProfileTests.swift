import KVBase
import KVLeaderless
import KVState
import TestSupport
import Testing

@testable import KVSimulator

@Suite struct MergeableProfileTests {
  /// The runs outlast the replacements, so the record first grows with each of them. An idle
  /// partition has a round every ten minutes, and the stored row shrinks with the next increment.
  @Test(.fullOnly) func aCounterIsAsSmallAsANewOneAfterTwentyReplacements() throws {
    var profile = SimulationProfile(name: "calm")
      .changingMembers(name: "calm", nodes: 3)
    profile.apSettings = APSettings(conflict: .counter)
    profile.partitions = 1
    profile.memberChangeLimit = 20
    profile.counterRunMilliseconds = 100_000...100_000
    profile.workload.clients = 3
    profile.workload.lanes = 1
    profile.workload.meanPause = 3_000_000_000
    profile.workload.mergeable.quietUntil = 700_000_000_000
    var options = SimulationOptions(seed: 1, profile: profile, seconds: 715)
    options.drawsLimits = false
    let simulation = try Simulation(options)
    let report: SimulationReport = simulation.run()
    #expect(report.violations == [])
    #expect(report.counts.memberChanges == 20)

    let name = KeyName("c0-0")
    let updates: [ObservedUpdate] = try #require(simulation.world.observer.ap.updates[name])
    #expect(Set(updates.map(\.version.replica)).count >= 10)
    var unfolded = MergeableCounter()
    for update in updates {
      unfolded.merge(update.record.counter, stableTime: .zero, otherStableTime: .zero)
    }
    let row: Bytes = StateKey(PartitionID(0)).record(name.keyspace, name.key)
    for node in simulation.nodes {
      guard case .value(let stored) = try node.state.machines.store.get(row, tier: .all) else {
        Issue.record("\(node.id) has no counter")
        continue
      }
      #expect(stored.count <= updates[0].record.encodedSize)
      #expect(try APRecord(decoding: stored).counter.value == unfolded.value)
    }
  }

  /// `LateRecords` reports a record that is accepted too late.
  @Test(.fullOnly, arguments: ["ap-counter-lost", "ap-siblings-lost"], [2, 3] as [UInt64])
  func aRoundWithoutALostReplicaMissesNoneOfItsLateRecords(name: String, seed: UInt64) throws {
    let profile: SimulationProfile = try #require(SimulationProfile.named(name))
    let options = SimulationOptions(seed: seed, profile: profile, seconds: 15)
    let report: SimulationReport = try Simulation(options).run()
    #expect(report.violations == [])
    for feature in profile.mergeableFeatures {
      #expect(report.counts.mergeable[feature, default: 0] > 0, "\(feature)")
    }
  }
}
