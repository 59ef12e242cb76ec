import Testing

@testable import JepsenCluster
@testable import JepsenRun

@Suite struct NemesisProofTests {
  /// An offset that remains from an earlier fault does not prove that this fault took effect.
  @Test func onlyClockChangesSinceTheFaultStartedCountAsProof() {
    let before = DriftSample(observed: -68_000_000, expected: -68_000_000)
    let still = DriftSample(observed: -68_000_000, expected: -40_000_000).since(before)
    #expect(!still.isAsExpected)
    let further = DriftSample(observed: -88_000_000, expected: -40_000_000).since(before)
    #expect(!further.isAsExpected)
    let back = DriftSample(observed: -45_000_000, expected: -40_000_000).since(before)
    #expect(back.isAsExpected && back.observed == 23_000_000)
    let hardly = DriftSample(observed: -60_000_000, expected: -40_000_000).since(before)
    #expect(!hardly.isAsExpected)
    #expect(!before.since(before).isAsExpected)
  }

  @Test func onlyWallClockReadsDuringTheFaultCountAsProof() {
    let jump = ClockFault.jump(milliseconds: -5000)
    var looks = ClockSamples()
    for _ in 0..<10 { looks.add(nil, jump) }
    #expect(!looks.isAsExpected(jump))
    looks.add(0, jump)
    #expect(!looks.isAsExpected(jump))
    looks.add(-5_000_000_000, jump)
    #expect(looks.isAsExpected(jump) && looks.text == "-5.0 s off in 1 of 12 samples")
    let strobe = ClockFault.strobe(milliseconds: 1500, periodMilliseconds: 100)
    var one = ClockSamples()
    one.add(1_500_000_000, strobe)
    #expect(!one.isAsExpected(strobe))
    one.add(0, strobe)
    #expect(one.isAsExpected(strobe))
  }

  @Test func onlyTheLogHoldsDataOfKvnode() throws {
    let system = try KVSystem(nodes: 3)
    #expect(system.holdsData("log/0000000000000001.log"))
    #expect(!system.holdsData("state/LOG") && !system.holdsData("state/MANIFEST-000001"))
  }
}
