import KVBase
import KVNodeContract
import KVState
import Testing

@testable import KVCPEngine

/// Tests the receiver of a snapshot on a long or thin link.
@Suite struct SnapshotReceiverTests {
  private let sender = ReplicaID(node: NodeID(1))

  private func awaitingFirstChunk() -> SnapshotReceiver {
    var receiver = SnapshotReceiver(group: GroupID(1), generation: Generation(0))
    var outputs = NodeOutputs()
    let offer = SnapshotReceiver.Offer(
      remote: 7, from: sender, term: Term(1), index: LogIndex(9), snapshotTerm: Term(1))
    receiver.begin(offer, TransferID(1), now: .zero, &outputs)
    _ = receiver.stepDone(&outputs)
    return receiver
  }

  private func chunk(_ sequence: Int, remote: UInt64 = 7) -> SnapshotReceiver.Chunk {
    .init(remote: remote, sequence: UInt64(sequence), isLast: false, bytes: "data")
  }

  @Test func earlyChunksAreLimitedAndInstalledInOrder() {
    var receiver = awaitingFirstChunk()
    var outputs = NodeOutputs()
    let chunks = [chunk(0), chunk(2), chunk(1), chunk(3, remote: 8), chunk(100)]
    let kept = chunks.map { receiver.keepIfEarly($0, from: sender, isRequested: true) }
    #expect(kept == [false, true, true, false, false])
    var installed: [UInt64] = []
    var next: SnapshotReceiver.Chunk? = chunk(0)
    while let present = next, receiver.install(present, now: .zero, &outputs) {
      installed.append(present.sequence)
      _ = receiver.stepDone(&outputs)
      next = receiver.takeEarlyChunk()
    }
    #expect(installed == [0, 1, 2])
  }

  @Test func theTimeInAQueueIsNotSilence() {
    var receiver = awaitingFirstChunk()
    var outputs = NodeOutputs()
    receiver.networkDelay = .seconds(70)
    receiver.tick(now: .zero + .seconds(65), &outputs)
    #expect(receiver.activeOffer(now: .zero + .seconds(65)) != nil)
    #expect(receiver.activeOffer(now: .zero + .seconds(75)) == nil)
    receiver.tick(now: .zero + .seconds(135), &outputs)
    #expect(!receiver.isReceiving)
  }
}
