import KVBase
import KVCommand
import Testing

@testable import KVServer

@Suite struct HealthMonitorTests {
  private let monitor = HealthMonitor()
  private let serving = HealthMonitor.Sample(canServe: true, memberState: .active)

  @Test func aNodeIsLiveButNotReadyDuringARestore() {
    monitor.record(.init(canServe: true, isRestoring: true), now: .zero)
    let health = monitor.health(now: .zero)
    #expect(health.notReady.map(\.code) == ["restoring"] && health.notLive.isEmpty)
  }

  /// Returns the codes of the liveness check and of the readiness check.
  private func codes(after time: TimeAmount) -> [[String]] {
    let health = monitor.health(now: .zero + time)
    return [health.notLive.map(\.code), health.notReady.map(\.code)]
  }

  @Test func aStalledLoopFailsReadinessAndThenLiveness() {
    monitor.record(serving, now: .zero)
    #expect(codes(after: .seconds(1)) == [[], []])
    #expect(codes(after: ServerLimits.stallUntilNotReady) == [[], ["loop_stalled"]])
    #expect(codes(after: ServerLimits.stallUntilNotLive) == [["loop_stalled"], ["loop_stalled"]])
  }

  @Test func aStalledLogFailsBothChecksUntilItHasNoWork() {
    monitor.recordLog(busySince: .zero)
    monitor.record(serving, now: .zero + .seconds(60))
    #expect(codes(after: .seconds(60)) == [["disk_stalled"], ["disk_stalled"]])
    monitor.recordLog(busySince: nil)
    #expect(codes(after: .seconds(60)) == [[], []])
  }

  @Test func aNodeStaysLiveThroughALongShutdown() {
    monitor.record(serving, now: .zero)
    monitor.shutdownBegan()
    #expect(codes(after: .zero) == [[], ["shutting_down"]])
    monitor.loopStopped()
    #expect(codes(after: .seconds(600)) == [[], ["shutting_down"]])
  }

  @Test func aStartedNodeWaitsForItsReplicasButAReadyOneToleratesBriefLag() {
    func codes(lagging: Int, at time: TimeAmount) -> [[String]] {
      monitor.record(.init(canServe: true, laggingVoters: lagging), now: .zero + time)
      return self.codes(after: time)
    }
    monitor.record(.init(), now: .zero)
    #expect(codes(lagging: 1, at: .zero) == [[], ["catching_up"]])
    #expect(codes(lagging: 0, at: .zero) == [[], []])
    #expect(codes(lagging: 1, at: .seconds(9)) == [[], []])
    #expect(codes(lagging: 1, at: ServerLimits.lagUntilNotReady) == [[], ["catching_up"]])
  }

  @Test func aNodeThatStartsWithoutAMajorityHasNotCaughtUp() {
    monitor.record(.init(canServe: true, waitsFor: "waiting for a majority"), now: .zero)
    monitor.record(.init(canServe: true, laggingVoters: 1), now: .zero)
    #expect(codes(after: .zero) == [[], ["catching_up"]])
  }

  @Test func aLeavingNodeIsNotReady() {
    monitor.record(.init(canServe: true, memberState: .leaving), now: .zero)
    #expect(codes(after: .zero) == [[], ["leaving"]])
  }
}
