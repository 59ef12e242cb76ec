import TestSupport
import Testing

@testable import KVSimulator

/// Replays selected crash points of the `jepsen-lite moves` sweep.
@Suite struct MoveCrashTests {
  /// The meta leader loses power when the new disk has applied only the first version of the map.
  /// The leader then restarts with an old version too.
  @Test(.fullOnly) func aNewDiskDoesNotRunTheLostApReplicas() throws {
    let sweep = try MoveCrashSweep(.joinAndReplace, isAp: true, seed: 1)
    #expect(try sweep.run(crash: 275, keepsTrace: false).violations == [])
  }
}
