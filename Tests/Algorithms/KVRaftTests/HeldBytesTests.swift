import KVBase
import Testing

@testable import KVRaft

/// A replica's entries retain only their own bytes, and not the buffers in which they arrived.
@Suite struct HeldBytesTests {
  /// The buffer of one read from a connection, which mostly contains other requests.
  private func chunk() -> Bytes { Bytes([UInt8](repeating: 5, count: Limits.readBytes)) }

  @Test func aLeaderHoldsNoMoreThanItsEntries() throws {
    var solo = Solo(1, of: GroupConfiguration(1...1))
    solo.lead()
    for _ in 0..<400 {
      let payload = chunk()[100..<300]
      _ = try solo.core.propose(
        .command, payload: payload, wallMilliseconds: 0, now: solo.now, into: &solo.out)
      solo.turn()
      solo.sync()
    }
    let log = solo.core.persistent.log
    #expect(log.tailCount >= 400)
    #expect(
      log.retainedBytes <= log.tailBytes,
      "entries of \(log.tailBytes) bytes hold \(log.retainedBytes)")
  }

  @Test func aFollowerHoldsNoMoreThanItsEntries() throws {
    var solo = Solo(1)
    for number in 0..<400 as Range<UInt64> {
      let frame = chunk()
      let entries = (0..<2 as Range<UInt64>).map { at in
        LogEntry(
          index: LogIndex(2 * number + at + 1), term: Term(1),
          kind: at == 0 ? .command : .noop, logTimeMilliseconds: 0,
          payload: at == 0 ? frame[100..<300] : frame[300..<300])
      }
      let asked = solo.receive(
        .append(after: 2 * number, number == 0 ? 0 : 1, entries), term: 1, from: 2)
      #expect(asked.persists.count == 1)
      // The persisted entries equal the received ones.
      #expect(asked.persists[0].entries == entries)
      solo.sync()
    }
    let log = solo.core.persistent.log
    #expect(log.tailCount == 800)
    #expect(
      log.retainedBytes <= log.tailBytes,
      "entries of \(log.tailBytes) bytes hold \(log.retainedBytes)")
  }

  @Test func aLargeEntryIsNotCopied() throws {
    var solo = Solo(1, of: GroupConfiguration(1...1))
    solo.lead()
    let payload = chunk()[0..<Limits.readBytes * 3 / 4]
    _ = try solo.core.propose(
      .command, payload: payload, wallMilliseconds: 0, now: solo.now, into: &solo.out)
    let asked = solo.turn()
    #expect(asked.persists[0].entries[0].payload.sharesBuffer(with: payload))
  }

  @Test func groupsShareTheNodesMemoryBudget() {
    let settings = RaftSettings()
    for groups in [1, 33, 513, 4097] {
      let shared = settings.shared(by: groups)
      let tails = shared.tailBytes * groups
      #expect(
        tails <= RaftLimits.nodeTailBytes || shared.tailBytes == RaftLimits.minimumTailBytes,
        "\(groups)")
      #expect(shared.tailBytes <= settings.tailBytes)
    }
    #expect(settings.shared(by: 33).tailBytes == RaftLimits.logTailBytes)
  }
}
