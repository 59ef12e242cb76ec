import KVBase
import TestSupport
import Testing

@testable import KVSimulator

/// Tests the failure detector on a network that loses 10% of datagrams. `jepsen-lite gossip`
/// reports the same measurements for larger clusters.
@Suite struct GossipRunTests {
  @Test(.fullOnly, arguments: 1...6) func aHundredNodesConverge(seed: Int) throws {
    var options = GossipRun.Options()
    options.seed = UInt64(seed)
    let found = GossipMeasurement(options)
    #expect(try #require(found.start) <= 5000)
    #expect(try #require(found.change) <= 1200)
    #expect(try #require(found.firstDown) <= 2000)
    #expect(try #require(found.allDown) <= 5000)
    #expect(found.falsePositives == 0)
    #expect(found.messages < 40 && found.bytes < 2500, "traffic of an idle node per second")
  }

  /// With Lifeguard, nodes that are short of CPU time do not declare healthy nodes down.
  @Test(.fullOnly) func slowNodesCauseNoFalsePositives() {
    var options = GossipRun.Options()
    options.slowNodes = 5
    #expect(GossipMeasurement(options).falsePositives == 0)
    options.usesLifeguard = false
    #expect(
      GossipMeasurement(options).falsePositives > 0, "the control run must have false positives")
  }

  @Test func theSameSeedGivesTheSameTraffic() {
    func traffic() -> [Int] {
      var run = GossipRun(GossipRun.Options())
      run.run(seconds: 3)
      return [run.messages, run.bytes]
    }
    #expect(traffic() == traffic())
  }

  /// The two sides declare each other down, but neither removes the other's members.
  @Test(.fullOnly, arguments: [1, 5]) func partitionedNodesAreRediscovered(cut: Int) throws {
    var options = GossipRun.Options()
    options.nodes = 10
    var run = GossipRun(options)
    #expect(run.milliseconds { $0.allKnowAll } != nil)
    run.cut = cut
    run.run(seconds: 600)
    #expect(!run.allKnowAll)
    run.cut = 0
    #expect(try #require(run.milliseconds { $0.allKnowAll }) <= 30_000)
  }
}
