import KVBase
import KVCommand
import KVWatch
import KVWire
import Testing

@Suite(.enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  private func read(after: UInt64, with fault: WatchFault?) throws -> WatchProgress {
    var bench = WatchBench()
    bench.skip(0, entries: 5)
    bench.put("a")
    bench.put("b")
    return try FaultPlanting.with(fault: fault) { try bench.read(after: [after])[0] }
  }

  @Test func aGapIsSkipped() throws {
    #expect(try read(after: 2, with: nil).status == .tooOld)
    #expect(try read(after: 2, with: .watchSkipsGap).changes.map(\.key) == ["a", "b"])
  }

  @Test func aChangeIsRepeated() throws {
    #expect(try read(after: 6, with: nil).changes.map(\.key) == ["b"])
    #expect(try read(after: 6, with: .watchRepeatsChange).changes.map(\.key) == ["a", "b"])
  }
}
