import KVBase
import KVNodeContract
import Testing

@testable import KVHost

@Suite struct PressureMonitorTests {
  @Test func eachSustainedOverloadIsLoggedOnceAndDoublesTheLimit() {
    var monitor = PressureMonitor()
    var outputs = NodeOutputs()
    let steps: [(milliseconds: UInt64, isUnderPressure: Bool, isSustained: Bool, logged: Int)] = [
      (0, true, false, 0), (490, false, false, 0),
      (1000, true, false, 0), (1500, true, true, 1), (1900, true, true, 1), (2000, false, false, 1),
      (3000, true, false, 1), (3990, true, false, 1), (4000, true, true, 2),
    ]
    for step in steps {
      let now = Instant.zero + .milliseconds(step.milliseconds)
      monitor.tick(isUnderPressure: step.isUnderPressure, now: now, &outputs)
      #expect(monitor.isSustained == step.isSustained, "\(step)")
      #expect(outputs.events.count == step.logged, "\(step)")
    }
  }
}
