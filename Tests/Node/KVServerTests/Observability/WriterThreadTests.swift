import Dispatch
import KVBase
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct WriterThreadTests {
  /// A suspended terminal or a full pipe must block neither the event loop nor the node's shutdown.
  @Test func aStalledReaderBlocksNeitherAppendNorStop() {
    let gate = DispatchSemaphore(value: 0)
    let written = Locked<[Int]>([])
    let thread = WriterThread<Int>(name: "kv-test", limit: 3) { number in
      gate.wait()
      written.withLock { $0.append(number) }
    }
    for number in 0..<100 { thread.append(number) }
    thread.stop()
    #expect(written.withLock { $0.isEmpty })
    for _ in 0..<100 { gate.signal() }
  }

  @Test func queuedItemsAreWrittenBeforeTheThreadStops() {
    let written = Locked<[Int]>([])
    let thread = WriterThread<Int>(name: "kv-test", limit: 100) { number in
      written.withLock { $0.append(number) }
    }
    for number in 0..<100 { thread.append(number) }
    thread.stop()
    #expect(written.withLock { $0 } == Array(0..<100))
  }
}
