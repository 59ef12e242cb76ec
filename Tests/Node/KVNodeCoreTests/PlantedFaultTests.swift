import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test(arguments: [nil, UsageFault.grantPrefixIgnored])
  func aKeyOutsideOfTheGrantIsReported(fault: UsageFault?) {
    var sampler = LoadSampler(seed: 7, now: .zero)
    for key: Bytes in ["a/1", "b/1", "b/1"] where sampler.selects(now: .zero) {
      sampler.add(key, in: .default, PartitionID(0), isWrite: true)
    }
    let rights = UsageRights(mayMonitor: false, grants: [Grant(.read, .default, prefix: "a/")])
    let report = FaultPlanting.with(fault: fault) { sampler.report(now: .zero, rights) }
    #expect(report.load.map(\.key) == (fault == nil ? ["a/1"] : ["b/1", "a/1"]))
  }
}
