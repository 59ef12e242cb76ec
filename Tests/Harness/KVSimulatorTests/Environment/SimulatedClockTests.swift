import KVBase
import Testing

@testable import KVSimulator

struct SimulatedClockTests {
  @Test(arguments: [-764_988, -50_000, 50_000] as [Int64])
  func aDriftingClockNeverStepsBack(partsPerMillion: Int64) {
    let clock = SimulatedClock(
      start: 0, partsPerMillion: partsPerMillion, wallOffsetMilliseconds: 0)
    let times = (UInt64(998_000)...1_002_000).map { clock.now(at: $0).instant.nanoseconds }
    #expect(times == times.sorted())
    #expect(times[2000] == UInt64(1_000_000 + partsPerMillion))
  }
}
