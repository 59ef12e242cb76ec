import TestSupport
import Testing

@testable import KVSimulator

/// Crashes at which `jepsen-lite moves` has found a fault.
@Suite struct MoveCrashTests {
  /// The meta leader loses power when the new disk has applied only the first version of the map,
  /// and starts again with an old version itself.
  @Test(.fullOnly) func aNewDiskDoesNotRunTheLostApReplicas() throws {
    let sweep = try MoveCrashSweep(.joinAndReplace, isAp: true, seed: 1)
    #expect(try sweep.run(crash: 275, keepsTrace: false).violations == [])
  }
}
