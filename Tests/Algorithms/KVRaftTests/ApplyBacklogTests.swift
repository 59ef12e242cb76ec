import KVBase
import Testing

@testable import KVRaft

/// The size of a follower's unapplied entries, which is counted in runs.
struct ApplyBacklogTests {
  private func entry(_ index: UInt64) -> LogEntry {
    LogEntry(
      index: LogIndex(index), term: Term(1), kind: .command, logTimeMilliseconds: 0,
      payload: Bytes([1, 2, 3]))
  }

  /// The follower receives many small appends, and the last one is not committed yet.
  @Test func committedBytesAreCountedForAnyNumberOfAppends() {
    var backlog = ApplyBacklog()
    let count = UInt64(RaftLimits.backlogRuns) * 3
    for index in 1...count { backlog.received([entry(index)], logEnd: LogIndex(index)) }
    let size = entry(1).encodedSize
    #expect(backlog.bytes == Int(count) * size)
    #expect(backlog.bytes(through: LogIndex(count - 1)) == Int(count - 1) * size)
    backlog.applied(through: LogIndex(count - 1))
    #expect(backlog.bytes == size)
  }

  /// Otherwise an idle follower could report a full backlog forever.
  @Test func duplicatesOfAppliedEntriesAreNotCounted() {
    var state = VolatileState(applied: LogIndex(2), stampOffset: 1, now: .zero)
    state.received([entry(1), entry(2)], logEnd: LogIndex(2))
    #expect(state.backlog.bytes == 0)
  }
}
