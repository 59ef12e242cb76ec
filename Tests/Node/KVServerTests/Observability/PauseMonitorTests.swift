import Glibc
import KVBase
import KVLoop
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct PauseMonitorTests {
  private func tick(
    _ monitor: inout PauseMonitor, at milliseconds: UInt64, running: UInt64 = 0,
    runnable: UInt64 = 0
  ) -> String? {
    monitor.tick(now: .zero + .milliseconds(milliseconds)) {
      .init(running: .milliseconds(running), runnable: .milliseconds(runnable))
    }
  }

  @Test(
    arguments: [
      (380, 10, "it was busy"), (20, 370, "it was waiting for a CPU"), (50, 50, "it was blocked"),
    ] as [(UInt64, UInt64, String)])
  func aPauseNamesItsCause(running: UInt64, runnable: UInt64, cause: String) {
    var monitor = PauseMonitor()
    #expect(tick(&monitor, at: 5_000) == nil)
    let line = tick(&monitor, at: 5_400, running: running, runnable: runnable)
    #expect(line?.hasPrefix("warning: the event loop paused for 400 ms: \(cause)") == true)
  }

  @Test func shortPausesAreIgnoredAndFrequentOnesCounted() {
    var monitor = PauseMonitor()
    let lines = [0, 249, 600, 900, 1_200, 1_700].compactMap { tick(&monitor, at: $0) }
    #expect(lines.count == 2 && lines[1].hasSuffix("; 2 earlier pauses were not logged"))
  }

  /// The first input arrives during the previous pause, and the second after a time without any.
  @Test func aWorkersPauseStartsWhenAnInputIsWaiting() {
    var monitor = PauseMonitor()
    #expect(tick(&monitor, at: 1_000) == nil)
    monitor.resume(at: .zero)
    #expect(tick(&monitor, at: 1_100) == nil)
    monitor.resume(at: .zero + .seconds(5))
    #expect(tick(&monitor, at: 5_300)?.contains("paused for 300 ms") == true)
  }

  @Test func aBlockedLoopOfAPortIsLogged() async throws {
    let loop = try EventLoop()
    let lines = Locked<[String]>([])
    let thread = loop.start(name: "test")
    defer {
      loop.stop()
      thread.join()
    }
    PauseMonitor.start(on: loop, of: "the Redis port") { line in lines.withLock { $0.append(line) }
    }
    for _ in 0..<20 where lines.withLock({ $0.isEmpty }) {
      try await Task.sleep(for: .milliseconds(150))
      _ = await loop.result { usleep(400_000) }
    }
    let line = try #require(lines.withLock { $0.first })
    #expect(line.hasPrefix("warning: the event loop paused") && line.contains("on the Redis port"))
  }

  @Test func aPauseIsLoggedWithoutTheKernelsTotals() {
    var monitor = PauseMonitor()
    #expect(monitor.tick(now: .zero) { nil } == nil)
    #expect(monitor.tick(now: .zero + .seconds(1)) { nil }?.hasSuffix("for 1000 ms") == true)
  }
}
