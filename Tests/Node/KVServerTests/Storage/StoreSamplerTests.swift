import KVBase
import KVFiles
import KVLog
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct StoreSamplerTests {
  private func samples(_ sampler: inout StoreSampler, ticks: Int) -> Int {
    (0..<ticks).filter { _ in sampler.tick() }.count
  }

  @Test func onlyAnIdleNodeSkipsSamples() throws {
    let directory = try TemporaryDirectory()
    let log = try FileLog.create(directory: directory.path, nodeID: NodeID(1), creationDigest: 1)
    var sampler = StoreSampler(log: log.statistics)
    let interval = StoreSampler.idleTicks
    var counts = [samples(&sampler, ticks: interval), samples(&sampler, ticks: 3 * interval)]
    sampler.logWritten()
    counts.append(samples(&sampler, ticks: interval))
    sampler.isUnderPressure = true
    counts.append(samples(&sampler, ticks: 3 * interval))
    #expect(counts == [interval, 3, interval, 3 * interval])
  }
}
