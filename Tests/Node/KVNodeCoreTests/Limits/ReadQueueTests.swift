import KVBase
import KVCommand
import Testing

@testable import KVDriver
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests client reads that wait for disk capacity or for a congested connection.
@Suite struct ReadQueueTests {
  private func read(_ number: UInt64, of connection: UInt64 = 1) -> NodeOutputs.Read {
    NodeOutputs.Read(
      number: number, group: GroupID(1), command: .get(keyspace: .default, key: "k"),
      caller: Caller(connection: ConnectionID(connection), stream: 1))
  }

  /// A queued read may find its data cached by an earlier one. It then never occupies a slot, and
  /// no completion would start the reads queued after it.
  @Test func allQueuedDiskReadsStartOnceASlotIsFree() {
    var files = ReadQueue.DiskReads(limit: 2)
    let begun = (1...9 as ClosedRange<UInt64>).map {
      files.begin(.group(read($0)))
    }
    #expect(begun == [true, true] + Array(repeating: false, count: 7))
    let early = files.next()
    #expect(early == nil)
    files.end(for: .anonymous)
    var later: [UInt64] = []
    while case .group(let next)? = files.next() { later.append(next.number) }
    #expect(later == Array(3...9))
  }

  @Test func readsOfACongestedConnectionWaitUntilItDrains() {
    var queue = ReadQueue()
    func holds(_ number: UInt64, of connection: UInt64) -> Bool {
      queue.holdIfCongested(.group(read(number, of: connection)))
    }
    let before = holds(1, of: 7)
    queue.congested(ConnectionID(7), now: .zero)
    let during = [holds(2, of: 7), holds(3, of: 8)]
    let held = queue.nextTurnReads.removeAll { _ in true }.count
    queue.release(ConnectionID(7))
    let released = (0..<2).map { _ in queue.nextTurnReads.removeAll { _ in true }.count }
    let after = holds(4, of: 7)
    #expect(!before && during == [true, false] && !after)
    #expect(held == 0 && released == [1, 0])
  }

  @Test func aConnectionThatNeverDrainsIsReportedAsStalled() {
    var queue = ReadQueue()
    queue.congested(ConnectionID(7), now: .zero)
    queue.congested(ConnectionID(8), now: .zero)
    let later = Instant.zero + TimeAmount.seconds(20)
    let first = queue.stalled(now: later) { $0 == ConnectionID(8) }
    let second = queue.stalled(now: later + .seconds(15)) { _ in false }
    #expect(first.isEmpty && second == [ConnectionID(7)])
  }
}
