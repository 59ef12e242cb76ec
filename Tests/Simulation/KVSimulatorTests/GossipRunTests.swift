import KVBase
import TestSupport
import Testing

@testable import KVSimulator

/// The failure detector on a network that loses a tenth of all datagrams. `jepsen-lite gossip`
/// prints the same for more nodes.
@Suite struct GossipRunTests {
  @Test(.fullOnly, arguments: 1...6) func aHundredNodesKnowOfEachOther(seed: Int) throws {
    var options = GossipRun.Options()
    options.seed = UInt64(seed)
    let found = GossipMeasurement(options)
    #expect(try #require(found.start) <= 5000)
    #expect(try #require(found.change) <= 1200)
    #expect(try #require(found.firstDown) <= 2000)
    #expect(try #require(found.allDown) <= 5000)
    #expect(found.falsePositives == 0)
    #expect(found.messages < 40 && found.bytes < 2500, "what a quiet node sends in a second")
  }

  /// Lifeguard's point: nodes that are short of processor time take no others for down.
  @Test(.fullOnly) func slowNodesDoNoHarm() {
    var options = GossipRun.Options()
    options.slowNodes = 5
    #expect(GossipMeasurement(options).falsePositives == 0)
    options.usesLifeguard = false
    #expect(GossipMeasurement(options).falsePositives > 0, "else the run shows nothing")
  }

  @Test func twoRunsOfOneSeedAreTheSame() {
    func traffic() -> [Int] {
      var run = GossipRun(GossipRun.Options())
      run.run(seconds: 3)
      return [run.messages, run.bytes]
    }
    #expect(traffic() == traffic())
  }

  /// All of them take each other for down, and nobody is forgotten.
  @Test(.fullOnly, arguments: [1, 5]) func whoeverWasCutOffIsFoundAgain(cut: Int) throws {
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
