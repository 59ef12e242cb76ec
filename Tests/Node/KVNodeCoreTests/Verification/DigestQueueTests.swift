import KVBase
import KVNodeContract
import KVState
import Testing

@testable import KVNodeCore

@Suite struct DigestQueueTests {
  private let first = GroupID(1)
  private let second = GroupID(2)
  private let index = LogIndex(9)
  private var queue = DigestQueue()
  private var outputs = NodeOutputs()

  private mutating func tick(
    at seconds: UInt64 = 0, transferBytes: Int? = nil
  ) -> [NodeOutputs.Digest] {
    queue.tick(
      transferBytes: transferBytes ?? 0, isMoving: transferBytes != nil,
      now: .zero + .seconds(seconds), &outputs)
    defer { outputs.removeAll() }
    return outputs.digests
  }

  private mutating func query(_ group: GroupID, isUrgent: Bool = false, applied: UInt64 = 9)
    -> VerificationMessage.DigestStatus
  {
    queue.query(group, index, isUrgent: isUrgent, applied: LogIndex(applied), now: .zero)
  }

  /// This is the case of an entry that is replayed after a restart.
  @Test mutating func aViewWithoutAQueryIsReleasedUnread() {
    queue.viewTaken(of: first, at: index, now: .zero)
    #expect(tick(at: 4) == [])
    #expect(tick(at: 5) == [.close(first, index)])
    #expect(query(first) == .unavailable)
    #expect(query(first, applied: 8) == .pending(progress: 8))
  }

  @Test mutating func groupsAreReadOneAtATimeInTheOrderOfTheirQueries() {
    for group in [first, second] { queue.viewTaken(of: group, at: index, now: .zero) }
    _ = query(second, isUrgent: true)
    let waiting = query(first, isUrgent: true)
    let step = VerificationLimits.stepBytes
    #expect(tick() == [.read(second, index, maxBytes: step)])
    #expect(tick() == [])
    queue.digested(second, index, DigestStep(bytes: 10, digest: 77), &outputs)
    #expect(tick() == [.close(second, index), .read(first, index, maxBytes: step)])
    #expect(query(second) == .done(77))
    #expect(query(first) != waiting)
  }

  @Test mutating func theTransferRatePacesADigestDuringAMove() {
    queue.viewTaken(of: first, at: index, now: .zero)
    _ = query(first, isUrgent: true)
    let read = [NodeOutputs.Digest.read(first, index, maxBytes: 20_000)]
    #expect(tick(transferBytes: 1000) == read)
    queue.digested(first, index, DigestStep(bytes: 20_000, digest: nil), &outputs)
    for _ in 1..<10 { #expect(tick(transferBytes: 1000) == []) }
    #expect(tick(transferBytes: 1000) == read)
  }

  @Test(arguments: [0, 1])
  mutating func aDroppedKeyspaceMakesABackgroundDigestUrgent(dropped: Int) {
    queue.viewTaken(of: first, at: index, now: .zero)
    _ = query(first)
    queue.setDroppedKeyspaces(dropped, now: .zero)
    let fullStep = NodeOutputs.Digest.read(first, index, maxBytes: VerificationLimits.stepBytes)
    #expect((tick() == [fullStep]) == (dropped > 0))
  }

  @Test(arguments: [false, true], [50 << 20, 1000 << 20])
  mutating func oneSecondOfTicksReadsTheRate(isUrgent: Bool, transferRate: Int) {
    queue.viewTaken(of: first, at: index, now: .zero)
    _ = query(first, isUrgent: isUrgent)
    let record = 1 << 20
    var bytes = 0
    for _ in 0..<100 {
      queue.tick(transferBytes: transferRate / 100, isMoving: false, now: .zero, &outputs)
      while outputs.digests.popLast() != nil {
        bytes += record
        queue.digested(first, index, DigestStep(bytes: record, digest: nil), &outputs)
      }
    }
    let rate =
      isUrgent
      ? max(VerificationLimits.urgentBytesPerSecond, transferRate)
      : VerificationLimits.backgroundBytesPerSecond
    #expect(abs(bytes - rate) <= record)
  }
}
