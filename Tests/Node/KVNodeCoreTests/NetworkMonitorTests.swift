import KVBase
import KVLink
import KVNodeContract
import Testing

@testable import KVHost

@Suite struct NetworkMonitorTests {
  @Test func aFastNetworkAddsNothing() {
    var monitor = NetworkMonitor()
    let delays = QueueDelays(data: .milliseconds(99), transfer: .milliseconds(99))
    let hasChanged = monitor.update(roundTrip: .milliseconds(4), delays, now: .zero)
    #expect(!hasChanged && monitor.times == NetworkTimes())
  }

  @Test func aQueuedTransferDelaysOnlyTransfersAndOnlyForAWhile() {
    var monitor = NetworkMonitor()
    _ = monitor.update(roundTrip: .milliseconds(32), QueueDelays(transfer: .seconds(6)), now: .zero)
    for (second, expected) in [(1, 6030), (2, 6030), (3, 6030), (4, 30)] as [(UInt64, UInt64)] {
      _ = monitor.update(roundTrip: .milliseconds(32), QueueDelays(), now: .zero + .seconds(second))
      #expect(monitor.times.transferDelay == .milliseconds(expected))
      #expect(monitor.times.delay == .milliseconds(30))
    }
  }

  @Test func theTimesHaveLimits() {
    var monitor = NetworkMonitor()
    _ = monitor.update(roundTrip: .seconds(9), QueueDelays(data: .seconds(600)), now: .zero)
    #expect(monitor.times.roundTrip == .seconds(1) && monitor.times.delay == .seconds(121))
  }
}
