import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import TestSupport
import Testing

@testable import KVSimulator

/// Nodes rediscover each other without an operator. A run ends only when every node is connected to
/// every other node, knows from gossip that it is up, and has applied the same entries.
@Suite struct DiscoveryTests {
  private func fault(_ fault: Fault, milliseconds span: Range<UInt64>) -> PlannedFault {
    PlannedFault(
      startNanoseconds: span.lowerBound * 1_000_000,
      lengthNanoseconds: UInt64(span.count) * 1_000_000, fault: fault)
  }

  /// The faults last until the load ends.
  private func expectRecovery(from faults: [PlannedFault], nodes: Int, seconds: UInt64) throws {
    var profile = SimulationProfile(name: "calm")
    profile.nodes = nodes
    profile.partitions = 1
    profile.workload.clients = 1
    profile.workload.meanPause = 2_000_000_000
    var options = SimulationOptions(seed: 1, profile: profile, seconds: seconds)
    options.plan = FaultPlan(faults: faults)
    let report = try Simulation(options).run()
    #expect(report.violations == [])
    #expect(faults.allSatisfy { report.faults[$0.fault.kind.index].injected > 0 })
    #expect((1...30_000_000_000).contains(report.recoveryNanoseconds))
  }

  @Test(.fullOnly, arguments: [3, 7], [false, true])
  func allNodesRestartAtOnce(nodes: Int, losesPower: Bool) throws {
    let crash = fault(.crashAll(losesPower: losesPower), milliseconds: 2_000..<4_000)
    try expectRecovery(from: [crash], nodes: nodes, seconds: 4)
  }

  @Test(.fullOnly) func aNodeIsCutOffForTenMinutes() throws {
    let cut = fault(.isolate(node: 0, resets: false), milliseconds: 2_000..<602_000)
    try expectRecovery(from: [cut], nodes: 3, seconds: 602)
  }

  /// The log never grows enough to trigger a flush, as on a real node with few writes. A node must
  /// still restart with a recent map, because an older map lists only obsolete addresses.
  @Test(.fullOnly, arguments: 1...2 as ClosedRange<UInt64>)
  func allAddressesChangeAndAnotherClusterTakesTheOldOnes(seed: UInt64) throws {
    var options = SimulationOptions(seed: seed, profile: .addresses, seconds: 12)
    options.profile.flushBytes = 1 << 30
    let simulation = try Simulation(options)
    #expect(simulation.run().violations == [])
    for node in simulation.nodes {
      #expect(node.configuration.address != Transports.address(of: node.index))
    }
  }

  /// After their restart, the other nodes never hear from the dead node, but the placement must
  /// still include it.
  @Test(.fullOnly) func aJoinAfterARestartCountsTheMemberThatIsDown() throws {
    func placement(_ faults: [PlannedFault]) throws -> [Set<NodeID>]? {
      var options = MoveCrashSweep.options(.join, isAp: false, seed: 1)
      options.profile.partitions = 8
      options.seconds = 8
      options.plan = FaultPlan(faults: faults)
      let simulation = try Simulation(options)
      #expect(simulation.run().violations == [])
      let moved = simulation.world.observer.raft.groups.dropFirst().count { $0.voters.contains(4) }
      #expect(moved == 4)
      return simulation.nodes.newestMap?.replicaSets.map { Set($0.nodes) }
    }
    let faults = [
      fault(.crash(node: 1, losesPower: false), milliseconds: 800..<8_000),
      fault(.crashAll(losesPower: false), milliseconds: 900..<1_000),
    ]
    #expect(try placement(faults) == placement([]))
  }
}
