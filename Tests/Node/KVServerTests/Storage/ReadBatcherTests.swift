import Glibc
import Testing

@testable import KVDriver
@testable import KVServer

@Suite struct ReadBatcherTests {
  private final class Read: BackgroundJob {
    var runs = 0

    override func run() {
      runs += 1
      usleep(1_000)
    }
  }

  /// Runs `count` reads that block, and returns the sizes of their batches.
  private func run(_ count: Int, in batcher: inout ReadBatcher) -> [Int] {
    let reads = (0..<count).map { Read(kind: $0 % 2 == 0 ? .recordRead : .replicaRecordRead) }
    for read in reads { _ = batcher.add(read) }
    let batches = batcher.takeBatches().map { $0().value }
    #expect(batches.joined().map(ObjectIdentifier.init) == reads.map(ObjectIdentifier.init))
    #expect(reads.allSatisfy { $0.runs == 1 } && batcher.isEmpty)
    return batches.map(\.count)
  }

  @Test func readsShareAThreadUntilTheyBlock() {
    var batcher = ReadBatcher()
    #expect(run(35, in: &batcher) == [16, 16, 3])
    #expect(run(3, in: &batcher) == [1, 1, 1])
  }

  @Test func otherJobsAreNotBatched() {
    var batcher = ReadBatcher()
    let batched = JobKind.allCases.filter { batcher.add(Read(kind: $0)) }
    #expect(batched == [.recordRead, .replicaRecordRead])
  }

  @Test func aBatchWaitsAboutOnce() {
    var sizing = ReadBatcher.Sizing()
    for (reads, waits, size) in [(16, 48, 1), (255, 0, 1), (1, 0, 16), (64, 16, 4), (256, 3, 16)] {
      sizing.count(reads: reads, waits: waits)
      #expect(sizing.size == size)
    }
  }
}
